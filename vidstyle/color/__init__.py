"""Gives the content image the colours of the style, before the optimisation.

- `transfer`: the colour transfer of a shot. Read this module first.
- `linear`: affine colour maps, and clamping to the gamut of an image.
- `skin_tone`: limits how far the colours of skin may change. `subjects.people` finds the skin.
"""
