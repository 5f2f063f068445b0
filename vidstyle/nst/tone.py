"""Gives frames the colours and the contrast of a style before they are painted.

The painter never sees the colours of a film. So a film in fog is painted like the same film in sun.
"""

from __future__ import annotations

import cv2
import torch
from torch.nn import functional

from vidstyle.imaging import (
    clamp_colors,
    color_map,
    fitted_size,
    map_colors,
    resize,
    resize_softly,
    size_of,
)
from vidstyle.nst.transport import Transport, distances

_PAGE_FROM = 0.95
"""Lightness above which the median pixel is paper: a drawing or a text on a white page."""
_PAGE_LIFT = 0.4
"""How much lighter than the style a white page gets."""
_SMALL = 384
"""Longest side in pixels of the copy that gets contrast and the style's palette."""
_DETAIL = 1 / 30
"""Size of the details that get more contrast, as a share of the longest side."""
_EDGE = 0.12
"""Difference in lightness from which a detail is strong enough, such as an eye."""
_THUMBNAIL = 32
"""Longest side in pixels of the copies whose colours are compared."""
_SIMILAR = 0.1
"""Standard deviation of the Gaussian that weights colours by their distance, in RGB."""
_FAR = 0.3
"""Colour distance that counts as much as the length of the picture's longer side."""
_TABLE = 17
"""Levels of red, green and blue in a lookup table."""


class Tone:
    """Maps the frames of a shot to a style: to its colours, and to its places.

    One frame of the shot fixes the maps for all others, so that the film is steady. Pictures are
    (1, 3, H, W) in [0, 1], of any size.
    """

    def __init__(self, style: torch.Tensor, tone_frame: torch.Tensor) -> None:
        self._style = style
        self._map = color_map(tone_frame, style)
        self._is_page = bool(tone_frame.mean(dim=1).median() > _PAGE_FROM)
        small = _with_contrast(_shrunk(map_colors(tone_frame, self._map)))
        self._palette = _palette(_samples(small), _samples(style.cpu()))
        frame_colors = _pixels(self.toned(tone_frame), _THUMBNAIL)
        self._places = Transport(frame_colors, _pixels(style, _THUMBNAIL), _SIMILAR)

    def for_comparing(self, image: torch.Tensor) -> torch.Tensor:
        """Returns a frame with the mean and the spread of the style's colours, to compare it.

        It is the first step of `toned`. The others would amplify small changes of the film.
        """
        return self._in_range(map_colors(image, self._map))

    def toned(self, image: torch.Tensor) -> torch.Tensor:
        """Returns a frame as it is painted: with more contrast, and near the style's palette."""
        mapped = map_colors(image, self._map)
        small = _shrunk(mapped)
        clear = _with_contrast(small)
        halfway = (clear + _looked_up(self._palette, clear)) / 2  # all the way, faces get flat
        change = resize((halfway - small).to(image), size_of(image))
        return self._in_range(mapped + change)

    def style_weights(self, source: torch.Tensor, region: torch.Tensor) -> torch.Tensor:
        """Returns the places of the style that a part of a frame is painted like.

        Each pixel takes places of a similar colour, so a strip of sky gets the strokes of a sky.
        The whole tone frame takes all places alike.

        Args:
            source: (1, 3, H, W), toned.
            region: (1, 1, H, W) in [0, 1]: the part.

        Returns:
            A weight for each place of a small copy of the style, (1, 1, h, w).
        """
        shares = self._places.shares(_pixels(source, _THUMBNAIL))
        weights = _pixels(region, _THUMBNAIL).T @ shares
        size = fitted_size(*size_of(self._style), _THUMBNAIL, least=1)
        return weights.view(1, 1, *size)

    def _in_range(self, image: torch.Tensor) -> torch.Tensor:
        """Clamps colours to those of the style. A white page stays lighter."""
        clamped = clamp_colors(image, self._style)
        if self._is_page:
            return (clamped + _PAGE_LIFT).clamp(0, 1)
        return clamped


def extend_colors(
    source: torch.Tensor, painting: torch.Tensor, unknown: torch.Tensor
) -> torch.Tensor:
    """Fills the `unknown` part of a painting with its toned `source`.

    `unknown` is (1, 1, H, W) in [0, 1]. Painting changes colours a little. So the source is changed
    in the same way as at known places that are near and have similar colours.
    """
    height, width = size_of(source)
    down, across = torch.meshgrid(torch.arange(height), torch.arange(width), indexing="ij")
    position = torch.stack([down, across])[None].to(source) * (_FAR / max(height, width))
    places = torch.cat([source, position], dim=1)
    known = 1 - unknown

    coarse = 24  # longest sides in pixels: of the known places, and of those that are changed
    fine = 192
    likeness = torch.exp(-distances(_pixels(places, fine), _pixels(places, coarse), _SIMILAR))
    change = likeness @ _pixels((painting - source) * known, coarse)
    change = change / (likeness @ _pixels(known, coarse) + 0.1)
    small = fitted_size(height, width, fine, least=1)
    change = resize_softly(change.T.reshape(1, 3, *small), (height, width))
    return torch.lerp(painting, (source + change).clamp(0, 1), unknown)


def _palette(colors: torch.Tensor, wanted: torch.Tensor) -> torch.Tensor:
    """Returns a lookup table that moves `colors` to `wanted` ones: (1, 3, red, green, blue)."""
    levels = torch.linspace(0, 1, _TABLE)
    every_color = torch.cartesian_prod(levels, levels, levels)
    moved = Transport(colors, wanted, _SIMILAR / 2).shares(every_color) @ wanted
    return moved.T.reshape(1, 3, _TABLE, _TABLE, _TABLE)


def _looked_up(table: torch.Tensor, image: torch.Tensor) -> torch.Tensor:
    """Applies a lookup table to (1, 3, H, W)."""
    blue_green_red = image.flip(1).permute(0, 2, 3, 1)  # the last axis of the table comes first
    places = 2 * blue_green_red[:, None] - 1
    return functional.grid_sample(table, places, align_corners=True)[:, :, 0]


def _with_contrast(small: torch.Tensor) -> torch.Tensor:
    """Doubles the contrast of weak details, so that things hold their own among strokes.

    The blur that finds them stops at strong edges, which would get a rim. Grain is left out.
    """
    lightness = small[0].mean(dim=0).numpy()
    size = _DETAIL * max(lightness.shape)
    details = lightness - cv2.bilateralFilter(lightness, 0, _EDGE, size)
    without_grain = cv2.GaussianBlur(details, (0, 0), size / 12)
    return (small + torch.from_numpy(without_grain)).clamp(0, 1)


def _shrunk(image: torch.Tensor) -> torch.Tensor:
    """Returns a small copy of (1, 3, H, W), on the CPU."""
    return resize(image, fitted_size(*size_of(image), _SMALL, least=1)).cpu()


def _samples(image: torch.Tensor) -> torch.Tensor:
    """Returns some pixels from all over (1, 3, H, W), (n, 3). They are not mixed with others."""
    size = fitted_size(*size_of(image), _THUMBNAIL, least=1)
    return functional.interpolate(image, size, mode="nearest-exact").flatten(2)[0].T


def _pixels(image: torch.Tensor, longest: int) -> torch.Tensor:
    """Shrinks (1, C, H, W) until no side is over `longest`. Returns its pixels, (pixels, C)."""
    size = fitted_size(*size_of(image), longest, least=1)
    return resize_softly(image, size).flatten(2)[0].T
