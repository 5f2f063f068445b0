"""Finds what must stay recognisable in a frame: people, captions and salient objects."""
