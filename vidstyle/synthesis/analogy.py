"""Paints a frame as the user has painted another frame, by copying patches of that painting.

A painting and its frame correspond pixel by pixel. For each patch of a new frame, the most similar
patch of the painted frame is searched, and the paint there is copied (Hertzmann et al. 2001, "Image
Analogies"; Jamriška et al. 2019, "Stylizing Video by Example").

The search runs at the working resolution, (h, w), on a grid of nodes. The paint is copied at the
render size, (H, W).

Known limits:

- Textured paint gets softer or grainier on a fast or growing subject.
- In a pan, copied paint can meet the optimiser's strokes at a visible edge.
- Brushwork hides thin objects with under about 60 grey levels of contrast, but glints show through.
"""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import cv2
import numpy as np
import torch

from vidstyle.ops.filters import gaussian_blur, grow_mask, high_pass
from vidstyle.ops.pixels import blend_images
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.synthesis.grid import find_principal_axes
from vidstyle.types import AnyArray, BoolMask, FloatArray, ImageArray, Mask, Size, to_float

_NODE_SPACING_PX = 3
"""Distance between the nodes at which patches are matched, in working-resolution pixels."""
_PATCH_RADIUS_PX = 5
"""Distance from its node to which a patch of paint reaches, in working-resolution pixels."""
_NEIGHBORS = np.argwhere(np.ones((3, 3))).astype(np.int32) - 1
"""The (row, column) steps to a position itself and to its eight neighbours, (9, 2)."""
_WEIGHTS_BY_SPACING_PX = {1: 1.0, 3: 0.7, 8: 0.4}
"""A patch's key has 3 × 3 colour samples at each of these spacings, in working-resolution pixels,
with these weights. The wide samples tell a cheek from a wall of the same colour."""
_POSITION_WEIGHT = 1.2
"""Weight in a patch's key of the patch's position, as a fraction of the frame's longer side."""
_KEY_COMPONENTS = 24
"""Number of principal components in which keys are compared."""
_PCA_SAMPLES = 4096
"""Approximate number of keys from which the principal components are estimated."""
_TREE_PARAMETERS: dict[str, Any] = {"algorithm": 1, "trees": 2}
"""FLANN's parameters for two randomised k-d trees."""
_SEARCH_PARAMETERS: dict[str, Any] = {"checks": 32}
"""FLANN's limit on the leaves that a search visits."""
_CHUNK_SIDES_NODES = 2, 4, 8
"""Sides, in nodes, of the square chunks of paint that are copied in one piece if they fit."""
_CHUNK_DISTANCE_FACTOR = 1.2
"""Factor by which a chunk's squared key distance may exceed the best match's. With more, ink lines
stray. With less, textured paint turns into grain."""
_CHUNK_DISTANCE_OFFSET = 0.015
"""Squared key distance that a chunk may add in any case, so that flat regions get whole strokes."""
_COLOR_RIDGE = 1e-4
"""Ridge regularisation of the linear map from the frame to the painting, in squared RGB units."""
_ERROR_SIGMA_PX = 2
"""Sigma of the blur on the signed colour error of the matches, in working-resolution pixels."""
_POOLING_SIGMA_PX = 8
"""Sigma of the window that pools the magnitude of the colour error, in working-resolution pixels.
With less, an object would be a patchwork of paint and of optimised pixels."""
_RELATIVE_MISMATCHES = 0.13, 0.24
"""Two colour errors, relative to the frame's contrast, at which the confidence is 1 and 0."""
_MIN_CONTRAST = 0.1
"""Lower bound on the frame's standard deviation for `_RELATIVE_MISMATCHES`, in RGB units."""
_DETAIL_SIGMA_PX = 0.6
"""Sigma of the high-pass filter that extracts fine detail, in working-resolution pixels."""
_DETAIL_CORRELATIONS = 0.4, 0.7
"""Correlations of a painting's and a frame's fine detail that indicate brushwork and a grade."""
_FLAT_VARIANCE = (0.5 / 255) ** 2
"""Variance of fine detail, in squared RGB units, below which there is nothing to paint over."""
_TEXTURE_COLOR_SIGMA = 0.25
"""Colour difference, in RGB units, up to which `_remove_texture` smooths across an edge."""
_MAX_TEXTURE_CONTRAST = 0.33
"""Contrast, in RGB units, above which `_remove_texture` keeps thin structures, such as text."""
_MAX_BARE_DIFFERENCE = 0.02
"""Local difference between a painting and its frame, in RGB units, that counts as no paint."""
_THUMBNAIL_SIDE_PX = 40
"""Longer side, in pixels, at which a painting is searched for drawings."""
_SIMILAR_COLOR_DISTANCE = 0.08
"""Distance, in RGB units, within which two colours of the frame are expected to get like paint."""
_DRAWING_DEVIATIONS = 3
"""Multiple of the median deviation, among similar pixels, beyond which paint is a drawing."""
_MIN_DRAWING_CONTRAST = 0.2
"""Offset on the deviation beyond which paint counts as a drawing, in RGB units. With less, a
subject that is brushed in its own colours would count."""
_DRAWING_DISTANCE = 0.4
"""Penalty on the key distance of a drawing's patches, so that a plain wall copies other paint."""


class Analogy:
    """A painting, with a search index of the patches of the frame that was painted over.

    A guide, (h, w, 3 + K) in [0, 1], holds a frame's RGB colours at the working resolution, and the
    weights of K ≥ 0 styles.

    Args:
        painting: the user's image, (H, W, 3) roughly in [0, 255].
        frame: the frame under the painting, (H, W, 3).
        guide: the guide of `frame`.
        faces: a rough mask of the faces in `frame`, (n, m) in [0, 1] of any size.
    """

    def __init__(
        self, painting: AnyArray, frame: ImageArray, guide: FloatArray, faces: Mask
    ) -> None:
        self._guide = guide
        self._size = size_of(guide)
        self._contrast = max(float(guide[..., :3].std()), _MIN_CONTRAST)
        brushwork = measure_brushwork(painting, frame, self._size)
        painting = np.divide(painting, 255, dtype=np.float32)
        colors, paint = guide[..., :3], resize(painting, self._size, "area")
        drawings = _find_drawings(colors, paint - colors, faces)
        difference = gaussian_blur(np.abs(paint - colors).max(axis=2), 1)
        bare = (2 - difference / _MAX_BARE_DIFFERENCE).clip(0, 1)
        self._surface = np.dstack([brushwork, bare])
        # Only what a colour map cannot explain is copied, so a frame keeps its own shapes.
        weights = (1 - bare + 1e-6) * (1 - drawings + 1e-3)
        self._color_map = _regress_colors(colors, paint, weights)
        self._residual = painting - self._recolor(frame, self._surface)

        self._positions = np.argwhere(np.ones(self._size))
        keys = _cut_keys(guide, self._positions)
        samples = torch.from_numpy(keys[:: len(keys) // _PCA_SAMPLES | 1]).double()
        self._axes = find_principal_axes(samples, _KEY_COMPONENTS).numpy()
        penalties = _DRAWING_DISTANCE * drawings
        self._keys = np.dstack([(keys @ self._axes).reshape(*self._size, -1), penalties])
        # A resumed job must build the same trees. Each thread has its own generator to seed.
        with ThreadPoolExecutor(1, initializer=cv2.setRNGSeed, initargs=(0,)) as thread:
            rows = self._keys.reshape(len(keys), -1)
            self._trees = thread.submit(lambda: cv2.flann.Index(rows, _TREE_PARAMETERS)).result()

    def paint(
        self, frame: ImageArray, guide: FloatArray, mask: Mask, is_camera_static: bool = False
    ) -> tuple[FloatArray, Mask, Mask]:
        """Paints a part of another frame, (H, W, 3), given the frame's guide.

        Args:
            mask: positive at the pixels to paint, (h, w), and not all zero.

        Returns:
            The paint, (H, W, 3) roughly in [0, 255]; the confidence that the painting shows what
            the frame shows; and the paint's `measure_brushwork`. The masks are (h, w) in [0, 1].
            All three results are valid only within `mask`.
        """
        is_near = grow_mask((mask > 0).astype(np.uint8), _PATCH_RADIUS_PX + 2) > 0
        is_needed = is_near[::_NODE_SPACING_PX, ::_NODE_SPACING_PX]
        offsets = self._match_nodes(guide, is_needed, is_camera_static)
        surface = np.zeros_like(self._surface)
        is_read = grow_mask(mask, 2) > 0
        surface[is_read] = self._copy_patches(self._surface, offsets, is_read).clip(0, 1)
        image = self._recolor(frame, surface)
        is_painted = resize(grow_mask(mask, 1), size_of(frame), "bilinear") > 0
        image[is_painted] += self._copy_patches(self._residual, offsets, is_painted)

        # Misplaced edges cancel out in the blur, whereas colours that the painting lacks do not.
        error = np.zeros_like(guide)
        error[mask > 0] = self._copy_patches(self._guide, offsets, mask > 0) - guide[mask > 0]
        magnitude = np.abs(gaussian_blur(error[..., :3], _ERROR_SIGMA_PX)).mean(axis=2)
        coverage = gaussian_blur((mask > 0).astype(np.float32), _POOLING_SIGMA_PX)
        mismatch = gaussian_blur(magnitude, _POOLING_SIGMA_PX) / (coverage + 1e-6)
        confidence = np.interp(mismatch / self._contrast, _RELATIVE_MISMATCHES, (1, 0))
        other_style = error[..., 3:].clip(0).sum(axis=2).clip(0, 1)
        confidence *= 1 - other_style
        return 255 * image, confidence.astype(np.float32), surface[..., 0]

    def _recolor(self, frame: ImageArray, surface: FloatArray) -> FloatArray:
        """Applies the colour map to a frame, (H, W, 3), and returns values roughly in [0, 1].

        Args:
            surface: two masks, (h, w, 2) in [0, 1]: brushwork, where the frame loses its texture,
                and unpainted areas, where the frame stays as filmed.
        """
        brushwork, bare = (resize(surface[..., i], size_of(frame), "bilinear") for i in (0, 1))
        image = filmed = to_float(frame)
        if brushwork.any():
            image = blend_images(filmed, _remove_texture(filmed, self._size), brushwork)
        return blend_images(cv2.transform(image, self._color_map), filmed, bare)

    def _match_nodes(
        self, guide: FloatArray, is_needed: BoolMask, is_camera_static: bool
    ) -> AnyArray:
        """Returns the offset from each needed node to its match, (n, m, 2) as (rows, columns).

        Nodes share the offset of the largest chunk that fits nearly as well as their best match
        (Sýkora et al. 2019, "StyleBlit").
        """
        nodes = np.argwhere(is_needed)
        positions = _NODE_SPACING_PX * nodes
        keys = np.pad(_cut_keys(guide, positions) @ self._axes, ((0, 0), (0, 1)))  # no penalty
        indices, distances = self._trees.knnSearch(keys, 1, params=_SEARCH_PARAMETERS)
        max_distances = _CHUNK_DISTANCE_FACTOR * distances + _CHUNK_DISTANCE_OFFSET

        offsets = np.zeros((*is_needed.shape, 2), int)
        offsets[is_needed] = chosen = self._positions[indices[:, 0].astype(int)] - positions
        for side in _CHUNK_SIDES_NODES:
            shared = _gather(offsets, nodes // side * side + side // 2)
            matches = positions + shared
            errors = np.square(_gather(self._keys, matches) - keys).sum(axis=1)
            is_inside = ((matches >= 0) & (matches < self._size)).all(axis=1)
            fits = is_inside & (errors <= max_distances[:, 0])
            chosen[fits] = shared[fits]
        if is_camera_static:  # an unchanged place gets its own paint back, even a drawing
            changes = np.square(_gather(self._keys, positions) - keys)[:, :-1].sum(axis=1)
            chosen[changes <= _CHUNK_DISTANCE_OFFSET] = 0
        offsets[is_needed] = chosen
        return offsets

    def _copy_patches(self, source: FloatArray, offsets: AnyArray, mask: BoolMask) -> FloatArray:
        """Returns the N pixels of a mask, (N, C), each blended from the patches of nine nodes.

        `source`, (H, W, C), and `mask`, (H, W), have the same size, which can be any.
        """
        scale = np.divide(size_of(source), self._size, dtype=np.float32)
        offsets = (scale * offsets).round().astype(np.int32)
        pixels = np.argwhere(mask).astype(np.int32)
        positions = pixels.astype(np.float32) / (_NODE_SPACING_PX * scale)
        nodes = positions.round().astype(np.int32)
        fractions = positions - positions.round()
        # Three Hann windows that are one node apart sum to 1.
        windows = {
            step: (1 + np.cos(2 * np.pi / 3 * (fractions - step))) / 3 for step in (-1, 0, 1)
        }
        result = np.zeros((len(pixels), source.shape[2]), np.float32)
        for step in _NEIGHBORS:
            patches = _gather(source, pixels + _gather(offsets, nodes + step))
            row, column = step.tolist()
            result += windows[row][:, :1] * windows[column][:, 1:] * patches
        return result


def create_guide(colors: AnyArray, style_weights: FloatArray) -> FloatArray:
    """Returns a guide, given a frame, (h, w, 3), and style weights, (h, w, K), both in [0, 255]."""
    return np.divide(np.dstack([colors, style_weights]), 255, dtype=np.float32)


def measure_brushwork(painting: AnyArray, frame: ImageArray, size: Size) -> Mask:
    """Returns where a painting hides a frame's fine detail: 1 under a brush, and 0 under a grade.

    Args:
        painting: (H, W, 3) roughly in [0, 255].
        frame: the frame under the painting, (H, W, 3).
        size: the working resolution, (h, w), which is the shape of the result.
    """

    def average(values: FloatArray) -> FloatArray:
        return gaussian_blur(resize(values, size, "area"), _POOLING_SIGMA_PX)

    sigma = _DETAIL_SIGMA_PX * len(frame) / size[0]
    images = np.divide(painting, 255, dtype=np.float32), to_float(frame)
    painted, filmed = (high_pass(image.mean(axis=2), sigma) for image in images)
    deviations = np.sqrt((average(painted**2) + _FLAT_VARIANCE) * average(filmed**2))
    covariance = np.abs(average(painted * filmed))
    correlation = (covariance + _FLAT_VARIANCE) / (deviations + _FLAT_VARIANCE)
    return np.interp(correlation, _DETAIL_CORRELATIONS, (1, 0)).astype(np.float32)


def _remove_texture(frame: FloatArray, size: Size) -> FloatArray:
    """Removes fur and pores from a frame, (H, W, 3) in [0, 1], given the working resolution."""
    # Twice the working resolution keeps the outline of an eye sharp.
    small = cv2.medianBlur(resize(frame, (2 * size[0], 2 * size[1])), 5)
    smooth: AnyArray = cv2.bilateralFilter(small, 7, _TEXTURE_COLOR_SIGMA, 3)
    smooth = resize(smooth, size_of(frame))
    contrast = cv2.cvtColor(np.abs(frame - smooth), cv2.COLOR_RGB2GRAY)
    nearby = grow_mask(contrast, round(len(frame) / size[0]))
    return blend_images(smooth, frame, (2 * nearby / _MAX_TEXTURE_CONTRAST - 2).clip(0, 1))


def _cut_keys(guide: FloatArray, positions: AnyArray) -> FloatArray:
    """Returns the keys by which patches are compared, (N, D), for N (row, column) positions."""
    parts = [_POSITION_WEIGHT * positions / max(size_of(guide)), _gather(guide, positions)[:, 3:]]
    for spacing, weight in _WEIGHTS_BY_SPACING_PX.items():
        blurred = gaussian_blur(guide[..., :3], spacing / 2)
        samples = _gather(blurred, positions[:, None] + spacing * _NEIGHBORS)
        parts.append(weight * samples.reshape(len(positions), -1))
    return np.hstack(parts, dtype=np.float32)


def _gather(image: AnyArray, positions: AnyArray) -> AnyArray:
    """Reads an image, (H, W, C), at (row, column) positions, (..., 2), and repeats the border."""
    height, width, channels = image.shape
    rows, columns = positions[..., 0].clip(0, height - 1), positions[..., 1].clip(0, width - 1)
    return np.take(image.reshape(-1, channels), rows * width + columns, axis=0)


def _regress_colors(frame: FloatArray, painting: FloatArray, weights: AnyArray) -> AnyArray:
    """Returns the matrix, (3, 3), that best maps a frame's colour differences to a painting's."""
    covariance = np.cov(np.dstack([frame, painting]).reshape(-1, 6).T, aweights=weights.ravel())
    ridge = _COLOR_RIDGE * np.eye(3)  # on both sides, so that rare hues stay as they are
    return np.linalg.solve(covariance[:3, :3] + ridge, covariance[:3, 3:] + ridge).T


def _find_drawings(frame: FloatArray, paint: FloatArray, faces: Mask) -> Mask:
    """Returns a mask, (h, w), of paint that is unlike the paint of similar pixels, such as a hat.

    Args:
        frame: the frame under the paint, (h, w, 3) in [0, 1].
        paint: what the painting adds to the frame, (h, w, 3) in RGB units.
        faces: a mask of any size. Faces are compared only with faces, since a face that alone has
            been painted is no drawing.
    """
    size = fit_size(size_of(frame), _THUMBNAIL_SIDE_PX)
    colors, paints = (torch.tensor(resize(x, size, "area")).view(-1, 3) for x in (frame, paint))
    is_face = torch.tensor(resize(faces, size, "bilinear") > 0.5).flatten()
    is_similar = torch.cdist(colors, colors) < _SIMILAR_COLOR_DISTANCE
    is_similar &= is_face == is_face[:, None]
    similar = torch.where(is_similar[..., None], paints, torch.nan)
    usual = similar.nanmedian(dim=1).values
    spread = (similar - usual[:, None]).norm(dim=2).nanmedian(dim=1).values
    limit = _DRAWING_DEVIATIONS * spread + _MIN_DRAWING_CONTRAST
    is_unusual = ((paints - usual).norm(dim=1) > limit).view(size).numpy()
    # On the outline of a recoloured object, some paint is mixed with the background's colour.
    strength = paints.norm(dim=1).view(size).numpy()
    is_outline = strength <= grow_mask(strength * ~is_unusual, 1)
    mask = resize((is_unusual & ~is_outline).astype(np.float32), size_of(frame), "bilinear")
    return grow_mask(np.ceil(mask), _PATCH_RADIUS_PX)
