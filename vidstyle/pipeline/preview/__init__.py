"""Writes a contact sheet of presets, styles or shots."""
