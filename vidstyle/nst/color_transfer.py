"""Transfers a style's colours and contrast to the content image before optimisation.

This makes the result independent of the exposure and colour cast of the input.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np
import torch
from torch.nn import functional

from vidstyle.config.settings import Settings
from vidstyle.nst.inputs import StyleBlend
from vidstyle.nst.skin import SkinDetector, SkinLimits
from vidstyle.ops.color import Gamut, apply_color_map, fit_color_map
from vidstyle.ops.filters import gaussian_blur, guided_filter
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.sinkhorn import SinkhornTransport

_WHITE_PAGE_LUMINANCES = (0.8, 0.97)
"""Mean luminances between which the content turns into a drawing or text on a white page."""
_WHITE_PAGE_OFFSET = 0.4
"""Luminance added to such a page, so that it stays lighter than the style."""
_ANALYSIS_SIDE_PX = 384
"""Longer side at which the contrast and palette corrections are computed."""
_DETAIL_RADIUS_FRACTION = 1 / 30
"""Radius of the guided filter that separates detail, relative to the longer side."""
_EDGE_CONTRAST = 0.06
"""Local standard deviation above which detail is not amplified."""
_THUMBNAIL_SIDE_PX = 32
"""Longer side at which colour distributions are compared."""
_COLOR_SIGMA = 0.1
"""Standard deviation of the colour similarity kernel, in RGB units."""
_POSITION_WEIGHT = 0.3
"""RGB distance that is equivalent to a spatial distance of the image's longer side."""
_LUT_SIZE = 17
_FLAT_STD = 0.03
"""Bounds the contrast gain of a flat frame, in RGB units."""
_GRAIN_RADIUS_FRACTION = 1 / 12
"""Size of the grain that is not amplified, relative to that of the detail."""
_INPAINT_SOURCE_SIDE_PX = 24
_INPAINT_QUERY_SIDE_PX = 96
_INPAINT_PRIOR_PIXELS = 0.1
"""With fewer known pixels of a similar colour, the correction fades."""


class ColorTransfer:
    """Maps the colours of a shot to those of one style.

    The mapping is fitted on the CPU, to the reference frame, so that it is temporally consistent.
    Images are (1, 3, H, W) in [0, 1], of any size.

    Attributes:
        contrast_gain: the factor on the standard deviation of the reference frame.
        full_gamut: includes the style's rare colours, which skin may need.
    """

    def __init__(
        self, style: torch.Tensor, reference_frame: torch.Tensor, skin: SkinDetector | None = None
    ) -> None:
        self._style = style
        self._gamut = Gamut(style)
        self.full_gamut = Gamut(style, outlier_fraction=0.0)
        self._color_map = fit_color_map(reference_frame, style)
        luminance = float(reference_frame.mean())
        self._offset = float(np.interp(luminance, _WHITE_PAGE_LUMINANCES, (0, _WHITE_PAGE_OFFSET)))
        mapped = apply_color_map(reference_frame, self._color_map)
        small = _boost_detail(_to_analysis_size(mapped.clamp(0, 1)))
        self._palette = _fit_palette(_sample_colors(small), _sample_colors(style))
        self._mean_luminance = float(style.mean())
        shadow_depth = self._mean_luminance - _black_point(mapped)
        style_depth = self._mean_luminance - _black_point(style)
        self._shadow_gain = min(style_depth / max(shadow_depth, 1e-3), 1.0)
        self._skin = skin or SkinDetector(reference_frame)
        self._skin_limits = SkinLimits(reference_frame, style, self._skin)
        transferred = self.apply(reference_frame)
        self._style_assignment = SinkhornTransport(
            _thumbnail_pixels(transferred), _thumbnail_pixels(style), _COLOR_SIGMA
        )
        after, before = (one.std() + _FLAT_STD for one in (transferred, reference_frame))
        self.contrast_gain = float(after / before)

    def apply(self, image: torch.Tensor, use_palette: bool = True) -> torch.Tensor:
        """Matches mean and covariance, boosts weak detail and moves towards the style's palette.

        To compare frames, leave the palette out, since it amplifies small differences.
        """
        mapped = self._map_preserving_shadows(image)
        small = _to_analysis_size(mapped)
        target = _boost_detail(small)
        if use_palette:
            target = (target + _apply_lut(self._palette, target)) / 2  # the full LUT flattens faces
        original = _to_analysis_size(image)
        skin = self._skin(original)
        target = self._skin_limits.limit_shadows(target, original)
        target = torch.lerp(target, self._skin_limits.limit_skin(target, original), skin)
        result = mapped + resize(target - small, size_of(image))
        skin = resize(skin, size_of(image), "bilinear")
        result = torch.lerp(self._gamut.clamp(result), self.full_gamut.clamp(result), skin)
        return (result + self._offset).clamp(0, 1)

    def style_weights(self, content: torch.Tensor, mask: torch.Tensor) -> torch.Tensor:
        """Returns how much each part of the style contributes to a region of the content.

        Pixels are assigned to style pixels of similar colour, so a strip of sky gets the strokes
        of a sky. Over the whole reference frame, all parts of the style contribute equally.

        Args:
            content: (1, 3, H, W), after `apply`.
            mask: (1, 1, H, W) in [0, 1]: the region.

        Returns:
            Weights over a thumbnail of the style, (1, 1, h, w).
        """
        assignment = self._style_assignment.soft_assignment(_thumbnail_pixels(content))
        weights = _thumbnail_pixels(mask).T @ assignment
        size = fit_size(size_of(self._style), _THUMBNAIL_SIDE_PX, min_side=1)
        return weights.view(1, 1, *size)

    def _map_preserving_shadows(self, image: torch.Tensor) -> torch.Tensor:
        """Applies the linear map, but compresses shadows that would fall below the style's black.

        In a bright scene, matching the variance would otherwise clip mid-tones such as faces.
        """
        mapped = apply_color_map(image, self._color_map)
        depth = (self._mean_luminance - mapped.mean(dim=1, keepdim=True)).clamp_min(0)
        return (mapped + (1 - self._shadow_gain) * depth).clamp(0, 1)


class ShotColors:
    """The `ColorTransfer` of each style, for a shot's reference frame, (1, 3, h, w) on the CPU.

    Args:
        faces: the result of `locate_faces` for the reference frame, for `SkinDetector`.

    Attributes:
        transfers: empty if colour transfer is disabled.
        contrast_gain: the highest of theirs, and at least 1.
    """

    def __init__(
        self,
        styles: Sequence[torch.Tensor],
        settings: Settings,
        reference_frame: torch.Tensor,
        faces: torch.Tensor | None = None,
    ) -> None:
        self.reference_frame = reference_frame
        self.detect_skin = SkinDetector(reference_frame, faces)
        self._amount = settings.style.amount
        self.transfers = []
        if settings.method.color_transfer and self._amount:
            self.transfers = [
                ColorTransfer(style, reference_frame, self.detect_skin) for style in styles
            ]
        self.contrast_gain = max([1.0, *(one.contrast_gain for one in self.transfers)])

    def apply(
        self, image: torch.Tensor, blend: StyleBlend, use_palette: bool = True
    ) -> torch.Tensor:
        """Applies `ColorTransfer.apply` of each style, and blends the results."""
        return self._blend(image, [one.apply(image, use_palette) for one in self.transfers], blend)

    def clamp_chroma(self, image: torch.Tensor, blend: StyleBlend) -> torch.Tensor:
        """Removes hues that the styles do not have. This is the last step of colour transfer."""
        clamped = [one.full_gamut.clamp(image, keep_main_axis=True) for one in self.transfers]
        return self._blend(image, clamped, blend)

    def style_weights(self, index: int, content: torch.Tensor, mask: torch.Tensor) -> torch.Tensor:
        """Returns `ColorTransfer.style_weights` of one style; uniform without colour transfer."""
        if not self.transfers:
            return mask.new_ones(1, 1, 1, 1)
        return self.transfers[index].style_weights(content, mask)

    def _blend(
        self, image: torch.Tensor, versions: Sequence[torch.Tensor], blend: StyleBlend
    ) -> torch.Tensor:
        """Blends an image with one version of it per style."""
        result = image
        for version, weight in zip(versions, blend.weight_maps(image), strict=False):
            result = result + self._amount * weight * (version - image)
        return result


def inpaint_colors(
    content: torch.Tensor, stylized: torch.Tensor, mask: torch.Tensor
) -> torch.Tensor:
    """Fills a region of a stylized image with the content image, corrected in colour.

    The correction is the mean residual, stylized − content, of nearby pixels of similar colour.

    Args:
        content, stylized: (1, 3, H, W) in [0, 1].
        mask: (1, 1, H, W) in [0, 1]: the region to fill.
    """
    height, width = size_of(content)
    rows, columns = torch.meshgrid(torch.arange(height), torch.arange(width), indexing="ij")
    position_scale = _POSITION_WEIGHT / max(height, width)
    positions = torch.stack([rows, columns])[None].to(content) * position_scale
    descriptors = torch.cat([content, positions], dim=1)
    known = 1 - mask

    queries = _thumbnail_pixels(descriptors, _INPAINT_QUERY_SIDE_PX)
    sources = _thumbnail_pixels(descriptors, _INPAINT_SOURCE_SIDE_PX)
    similarity = torch.exp(-torch.cdist(queries, sources).square() / (2 * _COLOR_SIGMA**2))
    residual = similarity @ _thumbnail_pixels((stylized - content) * known, _INPAINT_SOURCE_SIDE_PX)
    support = similarity @ _thumbnail_pixels(known, _INPAINT_SOURCE_SIDE_PX)
    residual = residual / (support + _INPAINT_PRIOR_PIXELS)
    query_size = fit_size((height, width), _INPAINT_QUERY_SIDE_PX, min_side=1)
    residual = resize(residual.T.reshape(1, 3, *query_size), (height, width), "bilinear")
    return torch.lerp(stylized, (content + residual).clamp(0, 1), mask)


def _black_point(image: torch.Tensor) -> float:
    """Returns the lowest luminance of a sparse sample, which ignores isolated pixels."""
    return float(_sample_colors(image).mean(dim=1).min())


def _fit_palette(colors: torch.Tensor, targets: torch.Tensor) -> torch.Tensor:
    """Returns a lookup table, (1, 3, R, G, B), that transports `colors` to `targets`, (N, 3)."""
    levels = torch.linspace(0, 1, _LUT_SIZE, dtype=colors.dtype)
    grid = torch.cartesian_prod(levels, levels, levels)
    transport = SinkhornTransport(colors, targets, _COLOR_SIGMA / 2)
    mapped = transport.soft_assignment(grid) @ targets
    return mapped.T.reshape(1, 3, _LUT_SIZE, _LUT_SIZE, _LUT_SIZE)


def _apply_lut(table: torch.Tensor, image: torch.Tensor) -> torch.Tensor:
    bgr = image.flip(1).permute(0, 2, 3, 1)  # `grid_sample` indexes the last axis first
    coordinates = 2 * bgr[:, None] - 1
    return functional.grid_sample(table, coordinates, align_corners=True)[:, :, 0]


def _boost_detail(image: torch.Tensor) -> torch.Tensor:
    """Doubles weak detail, so that low-contrast objects stay visible among strokes.

    A guided filter avoids halos at strong edges. Grain is not amplified.
    """
    luminance = image[0].mean(dim=0).numpy()
    radius = _DETAIL_RADIUS_FRACTION * max(luminance.shape)
    detail = luminance - guided_filter(luminance, luminance, math.ceil(radius), _EDGE_CONTRAST**2)
    denoised = gaussian_blur(detail, _GRAIN_RADIUS_FRACTION * radius)
    return (image + torch.from_numpy(denoised)).clamp(0, 1)


def _to_analysis_size(image: torch.Tensor) -> torch.Tensor:
    return resize(image, fit_size(size_of(image), _ANALYSIS_SIDE_PX, min_side=1))


def _sample_colors(image: torch.Tensor) -> torch.Tensor:
    """Returns unfiltered pixels on a regular grid, (N, 3)."""
    size = fit_size(size_of(image), _THUMBNAIL_SIDE_PX, min_side=1)
    return resize(image, size, "nearest").flatten(2)[0].T


def _thumbnail_pixels(image: torch.Tensor, max_side: int = _THUMBNAIL_SIDE_PX) -> torch.Tensor:
    """Returns the pixels of a downscaled (1, C, H, W) as (N, C)."""
    size = fit_size(size_of(image), max_side, min_side=1)
    return resize(image, size, "bilinear").flatten(2)[0].T
