"""Stateless image operations shared by all stages.

Read `dispatch` and `resize` first: they show the conventions of the other modules. Arrays are
(H, W) or (H, W, C), tensors are (N, C, H, W), and sizes are (height, width).

- `dispatch`: the primitives, which have a kernel for the CPU, and one in `torch_kernels` for GPUs.
- `replay`: CUDA graphs.
- `convert`: conversion between NumPy arrays and torch tensors, and between devices.
- `pixels`: conversion, sums and blends of images in grey levels.
- `resize`: resizing, and blurs that work by resizing.
- `filters`: blurs, derivatives, dilation and erosion.
- `guided`: filters that follow the edges of another image.
- `layers`: the padding and the memory layout of convolutions.
- `blending`: mixing of a stylized image with the input.
- `reveal`: a fade in which the strokes appear one after another.
- `warp`: backward warping, and the composition, inversion and derivatives of optical flow.
- `contours`: the local orientation of an image, and smoothing along contours.
- `outlines`: the lines around objects.
- `sinkhorn`: optimal transport between two sets of colours or patches.
- `assignment`: the search for the style patch that replaces each patch of an image.
- `texture`: drawing, cutting and pasting of patches.
- `tiling`: overlapping tiles, to process a large image piece by piece in bounded memory.
- `style_blend`: the weight of each style in a frame.
"""
