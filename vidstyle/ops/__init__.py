"""Stateless image operations shared by all stages.

Read `convert` and `resize` first: they show the conventions of the other modules. Arrays are (H, W)
or (H, W, C), tensors are (N, C, H, W), and sizes are (height, width).

- `convert`: conversion between NumPy arrays and torch tensors.
- `resize`: resizing, and blurs that work by resizing.
- `filters`: Gaussian, high-pass and guided filters, dilation and blending.
- `blending`: mixing of a stylized image with the input.
- `reveal`: a fade in which the strokes appear one after another.
- `warp`: backward warping, and the composition, inversion and derivatives of optical flow.
- `contours`: the local orientation of an image, and smoothing along contours.
- `outlines`: the lines around objects.
- `sinkhorn`: optimal transport between two sets of colours or patches.
- `tiling`: overlapping tiles, to process a large image piece by piece in bounded memory.
- `style_blend`: the weight of each style in a frame.
"""
