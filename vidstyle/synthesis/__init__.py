"""Copies patches of a style or of a painting into an image, without a network."""
