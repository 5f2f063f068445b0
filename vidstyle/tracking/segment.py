"""Segments an object in one image with SAM 2, from points or from a rough mask.

The results are *coarse masks*: boolean arrays, (h, w), at the reduced size that `coarse_size`
returns. `matte` upsamples a coarse mask to a soft alpha matte at the image's size.
An `image` is RGB, (H, W, 3) uint8.
"""

from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

import cv2
import numpy as np
import torch

from vidstyle.ops.convert import to_tensor
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.ops.filters import list_edges
from vidstyle.ops.guided import guided_filter
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.tracking.model import load_model, mixed_precision, preprocess
from vidstyle.types import BoolMask, FloatArray, ImageUint8, Mask, Size

_COARSE_SIDE_PX = 768
"""Upper limit on the longest side of a coarse mask, in pixels."""
_MATTE_RADIUS_PX = 2
"""Window radius of the guided filter in `matte`, in pixels of the coarse mask."""
_MATTE_EPSILON = 1e-4 * 255**2
"""Regularisation of the guided filter in `matte`, in squared 8-bit grey levels. The matte does not
follow image edges whose variance is below this value."""
_MASK_LOGIT = 10
"""The logit of a pixel inside a mask prompt, as in SAM 2's own mask inputs."""
_MIN_REFINED_IOU = 0.6
"""Smallest intersection over union between a region of a rough mask and SAM 2's refinement of the
region. Below this value, the region is taken to outline no object, and is kept unrefined."""
_MIN_REFINED_FRACTION = 0.001
"""Smallest area of a region that SAM 2 is asked to refine, as a fraction of the image's area."""
_MIN_BACKGROUND_BORDER_FRACTION = 0.75
"""Fraction of the image's border pixels above which a mask is taken to mark the background around
an object, rather than the object."""
_MIN_CLOSE_UP_FRACTION = 0.4
"""Fraction of the image above which a box that touches the top edge shows a close-up."""
_MAX_EDGE_DISTANCE = 0.05
"""Distance, as a fraction of the image's height, up to which a box touches the image's top edge."""
_CLOSE_UP_PROMPTS = (0.5,), (0.25, 0.55, 0.85)
"""Two prompts for a close-up: the heights of points on the box's centre line, as fractions of the
box's height. The first prompt finds a face, and the second adds the hair and the body."""
_MAX_ADDED_SIDE_FRACTION = 0.15
"""Fraction of the image's sides that the box's mask may cover beyond the points' mask, in a
close-up. A mask with more has taken the background."""

NEGATIVE, POSITIVE, _BOX_TOP_LEFT, _BOX_BOTTOM_RIGHT = range(4)
"""SAM 2's point labels: outside the object, inside the object, and the two corners of a box."""


class Point(NamedTuple):
    """A point prompt for SAM 2. The coordinates are fractions of the image's width and height."""

    x: float
    y: float
    label: int = POSITIVE
    """`POSITIVE` for a point on the object, `NEGATIVE` for a point off it, or a box corner."""


@torch.inference_mode()
def segment(
    image: ImageUint8, points: Sequence[Point], device: torch.device, mask: Mask | None = None
) -> BoolMask:
    """Returns the coarse mask of the object with the positive points, and without the negative.

    Args:
        mask: an earlier estimate of the object for the points to correct, (h, w) in [0, 1], of any
            size.
    """
    model = load_model(device)
    *high_resolution, embedding = _embed(image.tobytes(), size_of(image), device)
    mask_logits = None
    if mask is not None:
        small = resize(mask, model.prompt_encoder.mask_input_size, "area")
        mask_logits = _MASK_LOGIT * (2 * to_tensor(small, device) - 1)
    positions = torch.tensor([point[:2] for point in points], dtype=torch.float32)
    labels = torch.tensor([point.label for point in points], dtype=torch.int32)
    sparse, dense = model.get_prompt_embeddings(
        input_points=model.image_size * positions[None, None].to(device),
        input_labels=labels[None, None].to(device),
        input_masks=mask_logits,
    )
    candidates, *_ = model.mask_decoder(
        image_embeddings=embedding,
        image_positional_embeddings=model.get_image_wide_positional_embeddings(),
        sparse_prompt_embeddings=sparse,
        dense_prompt_embeddings=dense,
        multimask_output=len(points) == 1,
        high_resolution_features=high_resolution,
    )
    # One point can mean a part or the whole. The model's own score often prefers a part.
    largest = max(candidates[0, 0].cpu().numpy(), key=lambda logits: (logits > 0).sum())
    return to_coarse_mask(fill_speckles(largest), size_of(image))


def segment_box(
    image: ImageUint8, box: Sequence[float], device: torch.device, mask: Mask | None = None
) -> BoolMask:
    """Segments the object in a box. The other arguments, result and errors are as in `segment`.

    Args:
        box: (left, top, right, bottom), as fractions of the image's width and height.
    """
    left, top, right, bottom = box
    corners = [Point(left, top, _BOX_TOP_LEFT), Point(right, bottom, _BOX_BOTTOM_RIGHT)]
    return segment(image, corners, device, mask)


def segment_detection(image: ImageUint8, box: Sequence[float], device: torch.device) -> BoolMask:
    """Segments a detected object, like `segment_box`, but also in a close-up.

    Given a box that nearly fills the image, SAM 2 often takes the wall behind the object. The mask
    then reaches the image's sides, unlike the mask of points on the box's centre line, and the
    points' mask guides a second attempt. Points alone would take whatever is before the object.
    """
    left, top, right, bottom = box
    boxed = segment_box(image, box, device)
    if top > _MAX_EDGE_DISTANCE or (right - left) * (bottom - top) <= _MIN_CLOSE_UP_FRACTION:
        return boxed
    pointed = np.zeros_like(boxed)
    for heights in _CLOSE_UP_PROMPTS:
        points = [Point((left + right) / 2, top + y * (bottom - top)) for y in heights]
        pointed |= segment(image, points, device)
    height, width = size_of(boxed)
    inset = width // 100  # SAM 2 often leaves out the outermost pixels
    sides = np.s_[: 2 * height // 3, [inset, -1 - inset]]  # shoulders reach the sides lower down
    if (boxed & ~pointed)[sides].mean() <= _MAX_ADDED_SIDE_FRACTION:
        return boxed
    return segment_box(image, box, device, pointed.astype(np.float32))


def refine_mask(image: ImageUint8, rough_mask: Mask, device: torch.device) -> BoolMask:
    """Returns a coarse mask in which each connected region of a rough mask fits its object.

    A region that does not outline an object, such as one half of the image, is kept as it is.

    Args:
        rough_mask: a mask, (h, w) in [0, 1], of any size, which is thresholded at 0.5.
    """
    rough = to_coarse_mask(rough_mask - 0.5, size_of(image))
    if is_background(rough):
        return ~refine_mask(image, (~rough).astype(np.float32), device)
    height, width = size_of(rough)
    count, labels, statistics, _ = cv2.connectedComponentsWithStats(rough.astype(np.uint8))
    result = np.zeros_like(rough)
    for label in range(1, count):
        region = labels == label
        if region.mean() >= _MIN_REFINED_FRACTION:
            left, top, box_width, box_height, _ = statistics[label]
            box = np.divide([left, top, left + box_width, top + box_height], [width, height] * 2)
            refined = segment_box(image, box.tolist(), device, region.astype(np.float32))
            if iou(refined, region) >= _MIN_REFINED_IOU:
                region = refined
        result |= region
    return result


def matte(image: ImageUint8, mask: BoolMask) -> Mask:
    """Upsamples a boolean mask to an alpha matte, (H, W) in [0, 1], at the image's size.

    A guided filter (He et al. 2010) fits the matte to the image's edges, which recovers detail such
    as hair.
    """
    values, guide = view_tensor(mask.astype(np.float32)), view_tensor(image)
    alpha = view_array(guided_filter(values, guide, _MATTE_RADIUS_PX, _MATTE_EPSILON))
    return alpha.clip(0, 1)


def fill_speckles(logits: FloatArray) -> FloatArray:
    """Closes the holes of one or two cells that SAM 2's logits, (h, w), have in large objects."""
    return np.asarray(cv2.morphologyEx(logits, cv2.MORPH_CLOSE, np.ones((3, 3))), np.float32)


def is_background(mask: BoolMask) -> bool:
    """Returns whether a mask covers most of the image's border, and so marks the background."""
    border = np.concatenate(list_edges(mask))
    return bool(border.mean() > _MIN_BACKGROUND_BORDER_FRACTION)


def iou(first: BoolMask, second: BoolMask) -> float:
    """Returns the intersection over union of two boolean masks, or 1 if both masks are empty."""
    union = (first | second).sum()
    return float((first & second).sum() / union) if union else 1.0


def coarse_size(size: Size) -> Size:
    """Returns the reduced (height, width) at which masks are computed for an image of `size`."""
    return fit_size(size, _COARSE_SIDE_PX, min_side=1)


def to_coarse_mask(logits: FloatArray, size: Size) -> BoolMask:
    """Resizes logits, (h, w), to the `coarse_size` of an image, and thresholds them at 0."""
    return resize(logits, coarse_size(size), "bilinear") > 0


@lru_cache(maxsize=1)  # the next prompt is usually in the same image
def _embed(pixels: bytes, size: Size, device: torch.device) -> list[torch.Tensor]:
    """Returns SAM 2's feature maps of an RGB image, which is passed as bytes to be hashable."""
    model = load_model(device)
    image = np.frombuffer(pixels, np.uint8).reshape(*size, 3)
    normalized = preprocess(image, (model.image_size,) * 2, device)
    with mixed_precision(device):
        return [features.float() for features in model.get_image_embeddings(normalized)]
