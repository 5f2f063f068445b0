"""Gives frames the colours of a style before they are painted.

Nothing else sees the colours of a film. So a film in fog is painted like the same film in sun.
"""

from __future__ import annotations

import torch

from vidstyle.imaging import clamp_colors, color_map, fitted_size, map_colors, resize_mask, size_of

_PAGE_FROM = 0.95
"""Lightness above which the median pixel is paper: a drawing or a text on a white page."""
_PAGE_LIFT = 0.4
"""How much lighter than the style a white page gets."""
_THUMBNAIL = 32
"""Longest side in pixels of the copies whose colours are compared."""
_SIMILAR = 0.1
"""Standard deviation of the Gaussian that weights colours by their distance, in RGB."""
_FAR = 0.3
"""Colour distance that counts as much as the length of the picture's longer side."""
_ROUNDS = 10
"""Of Sinkhorn's algorithm."""


class Tone:
    """Maps the frames of a shot to a style: to its colours, and to its places.

    One frame of the shot fixes both maps for all others, so that the film is steady.
    """

    def __init__(self, style: torch.Tensor, tone_frame: torch.Tensor) -> None:
        """Both pictures are (1, 3, H, W) in [0, 1], of any size."""
        self._style = style
        self._map = color_map(tone_frame, style)
        self._is_page = bool(tone_frame.mean(dim=1).median() > _PAGE_FROM)
        self._colors = _pixels(style, _THUMBNAIL)
        frame_colors = _pixels(map_colors(tone_frame, self._map), _THUMBNAIL)
        self._bonus = _balanced(_distances(frame_colors, self._colors))

    def toned(self, image: torch.Tensor) -> torch.Tensor:
        """Returns a frame, (1, 3, H, W), in the colours of the style."""
        matched = clamp_colors(map_colors(image, self._map), self._style)
        if self._is_page:
            matched = (matched + _PAGE_LIFT).clamp(0, 1)
        return matched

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
        distances = _distances(_pixels(source, _THUMBNAIL), self._colors)
        taken = torch.softmax(self._bonus - distances, dim=1)
        weights = _pixels(region, _THUMBNAIL).T @ taken
        size = fitted_size(*size_of(self._style), _THUMBNAIL, least=1)
        return weights.view(1, 1, *size)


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
    likeness = torch.exp(-_distances(_pixels(places, fine), _pixels(places, coarse)))
    change = likeness @ _pixels((painting - source) * known, coarse)
    change = change / (likeness @ _pixels(known, coarse) + 0.1)
    small = fitted_size(height, width, fine, least=1)
    change = resize_mask(change.T.reshape(1, 3, *small), (height, width))
    return torch.lerp(painting, (source + change).clamp(0, 1), unknown)


def _balanced(distances: torch.Tensor) -> torch.Tensor:
    """Returns a bonus for each column, with which the rows choose all columns equally often.

    Rows choose by a softmax of the bonus less the distance. This is Sinkhorn's algorithm for
    optimal transport (Cuturi 2013, arXiv 1306.0895).
    """
    likeness = torch.softmax(-distances, dim=1) + 1e-20
    gain = torch.ones_like(likeness[0])
    for _ in range(_ROUNDS):
        gain = 1 / (likeness.T @ (1 / (likeness @ gain)))
    return gain.log()


def _pixels(image: torch.Tensor, longest: int) -> torch.Tensor:
    """Shrinks (1, C, H, W) until no side is over `longest`. Returns its pixels, (pixels, C)."""
    size = fitted_size(*size_of(image), longest, least=1)
    return resize_mask(image, size).flatten(2)[0].T


def _distances(colors: torch.Tensor, others: torch.Tensor) -> torch.Tensor:
    """Returns half the squared distance of each two colours, over the variance of similar ones."""
    return torch.cdist(colors, others).square() / (2 * _SIMILAR**2)
