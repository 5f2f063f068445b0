"""Runs one job for each input in a directory, unless its output is up to date."""
