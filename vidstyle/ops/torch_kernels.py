"""The kernels of the primitives for tensors on a GPU; see `dispatch`.

Each kernel has the name and the arguments of its primitive, which documents both. The kernels never
read from the device, give the same bytes in every run on CUDA, and avoid what MPS lacks.
"""

import math
from collections.abc import Callable, Sequence
from functools import reduce

import cv2
import numpy as np
import torch
from torch import Tensor
from torch.nn import functional

from vidstyle.ops.convert import move
from vidstyle.ops.replay import cache_constant, channel_values
from vidstyle.ops.resize import size_of
from vidstyle.ops.sinkhorn import find_best_matches
from vidstyle.ops.texture import Texture
from vidstyle.types import AnyArray, Size

_MAX_SHRINK_FACTOR = 32
"""Largest factor by which torch's antialiasing shrinks a side. CUDA's raises an error above a
factor of 47 (pytorch/pytorch#103589)."""
_LANCZOS_MIDPOINT_TAPS = -0.01263, 0.05976, -0.16601, 0.61888, 0.61888, -0.16601, 0.05976, -0.01263
"""Lanczos filter with four lobes that interpolates midway between a pixel and the next pixel."""
_MAX_JOINT_TAPS = 9
"""Largest side of a separable filter that is applied in one pass instead of two."""
_BILINEAR_FRACTION = 0.22
"""Weight of bilinear interpolation in a warp of strokes. Bicubic interpolation alone raises their
contrast, which adds up to ringing in a dozen warps."""
_SEARCH_BATCH_SCORES = 1 << 25
"""Number of scores that the search for patches computes at once, which take 134 MB."""
_BATCH_PIXELS = 1 << 22
"""Number of pixels of patches that are pasted at once, which take about 300 MB."""
_SRGB_TO_XYZ = (
    (0.433953, 0.376219, 0.189828),
    (0.212671, 0.715160, 0.072169),
    (0.017758, 0.109477, 0.872765),
)
"""Matrix from linear sRGB to CIE XYZ, relative to the white of D65."""


# Filters ------------------------------------------------------------------------------------------


def gaussian_filter(image: Tensor, sigma: float = 0, side: int = 0) -> Tensor:
    side = side or round(sigma * (6 if image.dtype == torch.uint8 else 8) + 1) | 1
    taps = cv2.getGaussianKernel(side, sigma).ravel().tolist()
    return _cast(_convolve(image, taps, taps), image.dtype)


def box_filter(image: Tensor, side: int) -> Tensor:
    # Sums of ones are exact, so a full mask stays 1.
    return _cast(_convolve(image, side * [1], side * [1]).div_(side**2), image.dtype)


def box_blur(image: Tensor, kernel_size: int) -> Tensor:
    planes = image.contiguous()  # MPS has wrong gradients for other layouts (pytorch#175190)
    return functional.avg_pool2d(planes, kernel_size, 1, kernel_size // 2, count_include_pad=False)


def median_filter(image: Tensor) -> Tensor:
    windows = functional.pad(image, 4 * [2], mode="replicate").unfold(2, 5, 1).unfold(3, 5, 1)
    return windows.flatten(4).sort().values[..., 12]


def pyramid_down(image: Tensor) -> Tensor:
    return gaussian_filter(image, side=5)[..., ::2, ::2]


def differentiate(image: Tensor, is_smoothed: bool = True) -> tuple[Tensor, Tensor]:
    along, across = (-0.5, 0, 0.5), (0.25, 0.5, 0.25) if is_smoothed else (1,)
    return _convolve(image, along, across), _convolve(image, across, along)


def grow_mask(mask: Tensor, radius: int) -> Tensor:
    return _dilate(mask, radius, radius)


def shrink_mask(mask: Tensor, radius: int) -> Tensor:
    if mask.dtype == torch.uint8:
        return _reduce_squares(mask, radius, radius, torch.minimum)
    return _dilate(-mask, radius, radius).neg_()


def close_mask(mask: Tensor, diameter: int) -> Tensor:
    disc = cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (diameter | 1,) * 2)
    widths = disc.sum(axis=1).tolist()
    # A disc is a union of rectangles.
    radii = [(width // 2, sum(x >= width for x in widths) // 2) for width in sorted({*widths})]
    closed = (255 * mask).round()
    for _ in range(2):  # a dilation, and then an erosion
        closed = -reduce(torch.maximum, (_dilate(closed, *pair) for pair in radii))
    return closed / 255


def measure_angles(vectors: Tensor) -> Tensor:
    return torch.atan2(vectors[:, 1:], vectors[:, :1]) % math.tau


def replicate_border(image: Tensor) -> Tensor:
    # CUDA adds gradients in any order, which changes the sum of more than two terms.
    for axis, padding in (3, (1, 1, 0, 0)), (2, (0, 0, 1, 1)):
        if image.shape[axis] == 1:
            image = torch.cat(3 * [image], dim=axis)
        else:
            image = functional.pad(image, padding, mode="replicate")
    return image


def to_convolution_layout(values: Tensor) -> Tensor:
    return values.contiguous()  # on MPS, channels-last breaks some kernels


def _convolve(image: Tensor, row_taps: Sequence[float], column_taps: Sequence[float]) -> Tensor:
    """Correlates each channel with a separable filter, and returns float32."""
    planes = _reflect(image.float().contiguous(), len(row_taps), len(column_taps))
    count = planes.shape[:2].numel()
    # With several groups, torch's own kernel runs, which unlike cuDNN never rounds to TF32.
    groups = max(count, 2)
    if planes.shape[:2] != (1, groups):
        planes = planes.view(1, count, *size_of(planes)).expand(1, groups, -1, -1)
    passes = [(row_taps, [1]), ([1], column_taps)]
    if min(len(row_taps), len(column_taps)) == 1 or len(row_taps) <= _MAX_JOINT_TAPS:
        passes = [(row_taps, column_taps)]
    for row, column in passes:
        weights = _repeat_taps(tuple(row), tuple(column), groups, image.device)
        planes = functional.conv2d(planes, weights, groups=groups)
    return planes if planes.shape == image.shape else planes[:, :count].view(image.shape)


@cache_constant
def _repeat_taps(
    row: tuple[float, ...], column: tuple[float, ...], groups: int, device: torch.device
) -> Tensor:
    """Returns the weights of a convolution that applies the same filter to each channel."""
    return _upload(np.tile(np.outer(column, row).astype(np.float32), (groups, 1, 1, 1)), device)


def _upload(array: AnyArray, device: torch.device) -> Tensor:
    return move(torch.from_numpy(array), device)


def _reflect(image: Tensor, width: int, height: int) -> Tensor:
    """Reflects an image at its border, as far as a filter of this size in pixels reaches."""
    (top, bottom), (left, right) = (((side - 1) // 2, side // 2) for side in (height, width))
    if bottom < image.shape[2] and right < image.shape[3]:
        return functional.pad(image, (left, right, top, bottom), mode="reflect")
    rows = _list_reflections(image.shape[2], top, bottom, image.device)
    return image[:, :, rows[:, None], _list_reflections(image.shape[3], left, right, image.device)]


@cache_constant
def _list_reflections(length: int, before: int, after: int, device: torch.device) -> Tensor:
    """Returns the indices that pad an axis by reflection, also beyond the axis's own length."""
    return _upload(np.pad(np.arange(length), (before, after), "reflect"), device)


def _dilate(values: Tensor, x_radius: int, y_radius: int) -> Tensor:
    if values.dtype == torch.uint8:  # pooling would write 64-bit indices for the large planes
        return _reduce_squares(values, x_radius, y_radius, torch.maximum)
    if max(x_radius, y_radius) <= _MAX_JOINT_TAPS // 2:
        sides = 2 * y_radius + 1, 2 * x_radius + 1
        return functional.max_pool2d(values, sides, 1, (y_radius, x_radius))
    rows = functional.max_pool2d(values, (1, 2 * x_radius + 1), 1, (0, x_radius))
    return functional.max_pool2d(rows, (2 * y_radius + 1, 1), 1, (y_radius, 0))


def _reduce_squares(
    values: Tensor, x_radius: int, y_radius: int, choose: Callable[[Tensor, Tensor], Tensor]
) -> Tensor:
    """Returns the maximum or the minimum of uint8 values in a window, by doubling its sides."""
    padding = x_radius, x_radius, y_radius, y_radius
    values = functional.pad(values, padding, value=255 * (choose is torch.minimum))
    for axis, radius in (3, x_radius), (2, y_radius):
        covered = 1
        while step := min(covered, 2 * radius + 1 - covered):
            length = values.shape[axis] - step
            values = choose(values.narrow(axis, 0, length), values.narrow(axis, step, length))
            covered += step
    return values


def _cast(values: Tensor, dtype: torch.dtype) -> Tensor:
    """Converts float32 values to a dtype. For uint8, they are rounded and clamped in place."""
    return values.round_().clamp_(0, 255).byte() if dtype == torch.uint8 else values


# Resizing and warping -----------------------------------------------------------------------------


def resample(image: Tensor, size: Size, mode: str = "bicubic") -> Tensor:
    if size_of(image) == size:
        return image
    values = image.to(torch.float32, memory_format=torch.contiguous_format).contiguous()
    if mode == "area" or (mode == "bicubic" and math.prod(size) < math.prod(size_of(image))):
        (rows, extra_rows), (columns, extra_columns) = map(
            divmod, size_of(image), size, strict=True
        )
        if extra_rows or extra_columns:
            return _cast(_resize_by_taps(values, size, "area"), image.dtype)
        return _cast(functional.avg_pool2d(values, (rows, columns)), image.dtype)
    mode = "nearest-exact" if mode == "nearest" else mode
    return _cast(functional.interpolate(values, size, mode=mode), image.dtype)


def pool(image: Tensor, size: Size) -> Tensor:
    return resample(image, size, "area")


def interpolate(image: Tensor, size: Size, mode: str) -> Tensor:
    if mode == "nearest":
        return functional.interpolate(image, size, mode="nearest-exact")
    factor = max(old / new for old, new in zip(size_of(image), size, strict=True))
    # MPS lacks the gradient of antialiasing, and a single column gets wrong values.
    if factor > _MAX_SHRINK_FACTOR or image.requires_grad or size[1] == 1:
        return _resize_by_taps(image, size, mode)
    return functional.interpolate(image, size, mode=mode, antialias=factor > 1 or mode == "bicubic")


def _resize_by_taps(image: Tensor, size: Size, mode: str) -> Tensor:
    """Resizes an image with antialiasing by any factor, as weighted sums of rows and columns."""
    for axis, length in enumerate(size, 2):
        indices, weights = _plan_resize(image.shape[axis], length, mode, image.device)
        windows = image[:, :, indices] if axis == 2 else image[..., indices]
        weighted = windows * (weights[..., None] if axis == 2 else weights)
        image = weighted.sum(dim=axis + 1).to(image.dtype)
    return image


@cache_constant
def _plan_resize(old: int, new: int, mode: str, device: torch.device) -> tuple[Tensor, Tensor]:
    """Returns the indices and the weights, each (new, K), of each new pixel's sources."""
    factor = old / new
    width = factor if mode == "area" else max(factor, 1)
    radius = width * {"area": 0.5, "bilinear": 1, "bicubic": 2}[mode]
    centers = factor * (np.arange(new)[:, None] + 0.5)
    indices = np.floor(centers - radius).astype(int) + np.arange(math.ceil(2 * radius) + 1)
    x = np.abs(indices + 0.5 - centers) / width
    if mode == "area":
        weights = (width * (0.5 - x) + 0.5).clip(0, 1)
    elif mode == "bilinear":
        weights = (1 - x).clip(0)
    else:  # Keys 1981, with a = −0.5
        weights = np.where(x < 1, (1.5 * x - 2.5) * x * x + 1, (1 - x) * (2 - x).clip(0) ** 2 / 2)
    weights *= (indices >= 0) & (indices < old)
    weights = (weights / weights.sum(axis=1, keepdims=True)).astype(np.float32)
    indices = indices.clip(0, old - 1)
    return _upload(indices, device), _upload(weights, device)


def oversample(image: Tensor) -> Tensor:
    return image


def warp_oversampled(oversampled: Tensor, flow: Tensor) -> Tensor:
    offsets = resample(
        flow * _scale_grid(size_of(flow), flow.device), size_of(oversampled), "bilinear"
    )
    return _sample_by(oversampled, offsets, "mixed")


def sample(
    values: Tensor, flow: Tensor, mode: str = "bilinear", fill: float | None = None
) -> Tensor:
    return _sample_by(values, flow * _scale_grid(size_of(flow), flow.device), mode, fill)


def _sample_by(values: Tensor, offsets: Tensor, mode: str, fill: float | None = None) -> Tensor:
    """Carries out `sample` for a flow in the units of a grid, which is overwritten."""
    is_moved, source = offsets.any(dim=1, keepdim=True), values.float()
    columns, rows = _list_coordinates(size_of(offsets), mode == "lanczos", offsets.device)
    offsets[:, 0].add_(columns)
    offsets[:, 1].add_(rows)
    if mode == "lanczos":  # at twice the size, four taps lose as little detail as Lanczos's eight
        source, mode = _insert_midpoints(source), "mixed"
    grid = offsets.movedim(1, 3)
    if fill is not None:
        warped = functional.grid_sample(source - fill, grid, mode, "zeros", False).add_(fill)
    elif mode == "mixed":
        warped = functional.grid_sample(source, grid, "bicubic", "border", False)
        soft = functional.grid_sample(source, grid, "bilinear", "border", False)
        warped.lerp_(soft, _BILINEAR_FRACTION)
    else:
        warped = functional.grid_sample(source, grid, mode, "border", False)
    # The grid's coordinates are rounded, so a resting pixel would drift.
    return torch.where(is_moved, _cast(warped, values.dtype), values)


def out_of_view_mask(flow: Tensor, tolerance: float = 0.5) -> Tensor:
    lower, upper = _bound_flow(size_of(flow), tolerance, flow.device)
    return (flow.clamp(lower, upper) != flow).any(dim=1, keepdim=True)


@cache_constant
def _bound_flow(size: Size, tolerance: float, device: torch.device) -> tuple[Tensor, Tensor]:
    """Returns the smallest and the largest flow, (1, 2, H, W), that stays within an image."""
    positions = np.indices(size, np.float32)[None, ::-1]
    lower, upper = -positions - tolerance, positions[..., ::-1, ::-1] + tolerance
    return _upload(lower, device), _upload(upper, device)


def _scale_grid(size: Size, device: torch.device) -> Tensor:
    """Returns the factors, (1, 2, 1, 1), from pixels to the units of `grid_sample`."""
    return channel_values((2 / size[1], 2 / size[0]), device)


@cache_constant
def _list_coordinates(size: Size, is_doubled: bool, device: torch.device) -> tuple[Tensor, Tensor]:
    """Returns the grid's x of each column, (W,), and y of each row, (H, 1).

    Args:
        is_doubled: whether the grid refers to the result of `_insert_midpoints`.
    """
    offset = 0.5 if is_doubled else 1
    y, x = (np.float32((2 * np.arange(side) + offset) / side - 1) for side in size)
    return _upload(np.asarray(x), device), _upload(np.asarray(y)[:, None], device)


def _insert_midpoints(image: Tensor) -> Tensor:
    """Inserts an interpolated row and column after each row and column of an image."""
    between = _convolve(image, _LANCZOS_MIDPOINT_TAPS, [1])
    image = torch.stack([image, between], dim=4).flatten(3)
    between = _convolve(image, [1], _LANCZOS_MIDPOINT_TAPS)
    return torch.stack([image, between], dim=3).flatten(2, 3)


# Pixels -------------------------------------------------------------------------------------------


def to_unit_range(pixels: Tensor) -> Tensor:
    image = (pixels / 255).contiguous()
    return image if pixels.dtype == torch.uint8 else image.clamp_(0, 1)


def to_pixels(image: Tensor, dtype: torch.dtype, scale: float = 255) -> Tensor:
    if dtype == torch.uint8 and scale == 1:
        return image.clamp(0, 255).round_().byte()
    return _cast(image.float() * scale, dtype)


def to_luma(image: Tensor) -> Tensor:
    return _cast(_mix_channels(image, (0.299, 0.587, 0.114)), image.dtype)


def to_luminance(pixels: Tensor) -> Tensor:
    return _cast(pixels.mean(dim=1, keepdim=True, dtype=torch.float32), pixels.dtype)


def convert_colors(image: Tensor, space: str) -> Tensor:
    if space == "lab":
        linear = torch.where(image > 0.04045, ((image + 0.055) / 1.055) ** 2.4, image / 12.92)
        xyz = torch.cat([_mix_channels(linear, row) for row in _SRGB_TO_XYZ], dim=1)
        x, y, z = torch.where(xyz > 0.008856, xyz ** (1 / 3), 7.787 * xyz + 16 / 116).chunk(3, 1)
        return torch.cat([116 * y - 16, 500 * (x - y), 200 * (y - z)], dim=1)
    red, green, blue = image.chunk(3, dim=1)
    darkest, value = image.aminmax(dim=1, keepdim=True)
    chroma = value - darkest
    hue = torch.where(value == green, blue - red + 2 * chroma, red - green + 4 * chroma)
    hue = 60 * torch.where(value == red, green - blue, hue) / (chroma + 1e-7) % 360
    return torch.cat([hue, chroma / (value + 1e-7), value], dim=1)


def join_channel(colors: Tensor, plane: Tensor) -> Tensor:
    return torch.cat([colors, plane], dim=1)


def take_colors(pixels: Tensor) -> Tensor:
    return pixels[:, :3]


def take_fourth_channel(pixels: Tensor) -> Tensor:
    return pixels[:, 3:]


def add_weighted(
    first: Tensor,
    weight: float,
    second: Tensor,
    second_weight: float,
    offset: float = 0,
    as_float: bool = False,
) -> Tensor:
    if not offset and weight + second_weight == 1 and first.dtype == second.dtype != torch.uint8:
        return first.lerp(second, second_weight)
    total = torch.add(channel_values((offset,), first.device), first, alpha=weight)
    if second_weight:
        total.add_(second, alpha=second_weight)
    return total if as_float else _cast(total, first.dtype)


def add_change(pixels: Tensor, change: Tensor) -> Tensor:
    return _cast(pixels + resample(change, size_of(pixels), "bilinear"), pixels.dtype)


def blend_images(start: Tensor, end: Tensor, alpha: Tensor) -> Tensor:
    alpha = resample(alpha, size_of(start), "bilinear")
    return _cast(torch.lerp(start.float(), end.float(), alpha), start.dtype)


def _mix_channels(image: Tensor, weights: tuple[float, ...]) -> Tensor:
    planes = image.float().flatten(2)[0]
    return (channel_values(weights, image.device).view(1, 3) @ planes).view_as(image[:, :1])


# Patches ------------------------------------------------------------------------------------------


def row_argmax(scores: Tensor) -> Tensor:
    return scores.argmax(dim=1)


def search_targets(points: Tensor, targets: Tensor) -> Tensor:
    return find_best_matches(points, targets.T, _SEARCH_BATCH_SCORES // len(targets))


def create_texture(image: Tensor) -> Texture:
    return Texture(image)


def sample_texture(positions: Tensor, texture: Texture) -> Tensor:
    scale = _scale_grid(size_of(texture.pixels), positions.device).view(2)
    grid = torch.addcmul(scale / 2 - 1, positions[None], scale)
    samples = functional.grid_sample(texture.pixels, grid, "bilinear", "reflection", False)
    return samples[0].movedim(0, 2).flatten(1)


def add_patches(
    patches: Tensor, window: Tensor, corners: Tensor, offsets: Tensor, length: int
) -> Tensor:
    channels, count = len(window) // len(offsets), _BATCH_PIXELS // len(offsets)
    image = patches.new_zeros(length, channels)
    for top in range(0, len(patches), count):
        pixels = (corners[top : top + count] + offsets).flatten()
        values = (patches[top : top + count] * window).view(-1, channels)
        image.index_put_((pixels,), values, accumulate=True)  # unlike `scatter_add`, in order
    return image.T.contiguous()


def draw_indices(weights: Tensor, uniform: Tensor) -> Tensor:
    # CUDA's cumulative sums of floats vary between runs.
    cumulative = (weights / weights.sum().clamp_min(1e-20) * 2**38).long().cumsum(dim=0)
    return torch.searchsorted(cumulative, (uniform * 2**24).long() * cumulative[-1] // 2**24)
