"""Gives the content image the colours of the style. Read `transfer` first."""
