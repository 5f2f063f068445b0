"""Copies patches of a style or of a painting into an image, without a network.

- `patches`: rebuilds an image from small patches of a style.
- `strokes`: adds the brush texture of large patches of a style.
- `analogy`: paints a frame as the user has painted another frame.
- `scaled_style`: a style at the scale of one image size, from which patches are cut.
- `grid`: cutting, comparing and pasting of rotated square patches.
"""
