"""Turns any input into frames with times."""
