"""Checks an output's path, and writes frames in its format."""
