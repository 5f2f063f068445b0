"""Reads and writes videos, images and image sequences. Only this package imports `av`.

`decoding.source` opens every kind of input, and `encoding.output` writes every kind of output.
"""
