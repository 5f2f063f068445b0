"""What an image, a keyframe and a frame's new pixels get: levels, with their loss weights.

`nst.levels` runs a level. To add a loss term, add its builder to `nst.terms.TERMS` and its name to
`LossWeights`, and give it a weight below.
"""

from __future__ import annotations

import math
from typing import NamedTuple

from vidstyle.config.settings import Settings
from vidstyle.ops.resize import fit_size
from vidstyle.types import Size


class LossWeights(NamedTuple):
    """The factor on each term of `nst.terms`, if the weights in the settings are 1."""

    content: float = 0
    style: float = 0
    nearest: float = 0
    temporal: float = 0
    total_variation: float = 0
    structure: float = 0
    edge: float = 0

    def scale(self, settings: Settings) -> LossWeights:
        """Applies the weights in the settings. The content weight map already has its own."""
        return self._replace(
            style=self.style * settings.style.weight,
            nearest=self.nearest * settings.style.weight,
            temporal=self.temporal * settings.temporal.weight,
            total_variation=self.total_variation * settings.optimize.tv_weight,
            edge=self.edge * settings.content.weight,
        )


class PatchSearch(NamedTuple):
    """How thoroughly patches are replaced. The cost grows with `candidates · overlap²`."""

    candidates: int = 8192
    """Style patches to choose from."""
    overlap: int = 3
    """Patches that cover a pixel, along each axis."""
    iterations: int = 2
    """A second one makes neighbouring patches coherent."""


class PatchBlend(NamedTuple):
    """How far pixels move towards their patches, in [0, 1], and the fractions subjects lose."""

    amount: float
    foreground_damping: float = 0
    face_damping: float = 0


class Level(NamedTuple):
    """The optimisation and patch replacement at one size. The defaults suit a fine level."""

    size: Size
    steps: int
    weights: LossWeights
    is_pruned: bool
    """Whether it uses the pruned network."""
    style_layers: tuple[str, ...]
    patch_blend: PatchBlend | None
    patch_search: PatchSearch
    patch_px: int
    stroke_blend: PatchBlend | None = None
    """For the large patches of `nst.strokes`, which are added first."""
    content_layers: tuple[str, ...] = ()
    step_blur_px: float = 0.65
    """Sigma of the optimiser's preconditioner. With less, pooling leaves a grid pattern."""
    max_pruned_step: float = 0.15
    """For each pixel, in [0, 1]. A pruned network can concentrate a step on a few, as specks."""
    context_weight: float = 0.3
    """Weight of pixels outside the update mask in a tile's statistics. Without them, a small region
    would have to reproduce the contrast of the whole style."""
    is_fine: bool = True
    """A fine level is split into tiles, which bounds memory, and its steps follow the strokes."""


class Schedule(NamedTuple):
    """The levels that lead to a result of `size`, from small to large."""

    size: Size
    coarse: list[Level]
    """They create the large strokes, with all layers, up to the working resolution."""
    fine: list[Level]
    """They add fine strokes, with the shallow layers, up to `size`."""


_COARSE_WEIGHTS = LossWeights(content=3.5, style=3, nearest=10, temporal=1000)
_FINE_WEIGHTS = LossWeights(
    style=5, nearest=2, temporal=1000, total_variation=2.5, structure=400, edge=10_000
)
_KEYFRAME_COARSE_WEIGHTS = _COARSE_WEIGHTS
_KEYFRAME_FINE_WEIGHTS = _FINE_WEIGHTS
_NEW_PIXEL_WEIGHTS = LossWeights(content=1, style=5, temporal=30, total_variation=2.5)
"""A stronger temporal loss would use up the few steps."""

_COARSE_PATCHES = PatchBlend(0.7, foreground_damping=1)
"""More dissolves thin structures."""
_FINE_PATCHES = PatchBlend(1, foreground_damping=0.45, face_damping=0.45)
_PRUNED_STROKES = PatchBlend(0.6, foreground_damping=1)
"""A pruned network leaves flat regions without strokes. After the full one, these clutter."""
_NEW_PIXEL_STROKES = PatchBlend(0.7, face_damping=0.75)
"""With more, a fast subject flickers and dissolves."""

_KEYFRAME_SEARCH = PatchSearch(candidates=2048)
_DRAFT_SEARCH = PatchSearch(candidates=1024, overlap=2)
_FAST_SEARCH = PatchSearch(candidates=512, overlap=2, iterations=1)
_PATCH_PX_BY_MIN_SIDE = {0: 4, 384: 6, 640: 8}
"""Large patches give long strokes, but hide the content of a small image."""

# A scale is a multiple of the working size.
MAX_OPTIMIZED_SCALE = 3
"""Above it, patches alone add the detail. Steps would take most of the time and hardly show."""
_MAX_KEYFRAME_OPTIMIZED_SCALE = 2
_MAX_KEYFRAME_UNPRUNED_SCALE = 0.6
_MAX_NEW_PIXEL_SCALE = 2.5
"""Above it, new pixels are upsampled. Motion blurs them anyway."""

_WORKING_STEP_DIVISOR = 3
"""The largest coarse level adds least."""
_FINE_STEP_DIVISOR = 2
"""Of `first_iterations`, also in keyframes, since fewer steps leave ripples."""
_COARSE_STEP_BLUR_PX = 3.0
_MIN_PYRAMID_SIDES_PX = 80, 16
"""Of the coarsest level: the longer side, and the shorter one that VGG needs."""
_MAX_UPSAMPLING_FACTOR = 2.5
_FIRST_DEEP_LAYER = "relu4_1"
"""From here on, layers are too slow for the output size."""
_MAX_NEW_PIXEL_STEP = 0.06
"""More leaves wiry lines beside a moving subject."""
_NEW_PIXEL_LAYERS = 2
MIN_SIDE_PX = 4
"""The shallow layers halve the size twice."""


class _Budget(NamedTuple):
    """What differs between the schedules that have coarse levels."""

    pyramid_steps: int
    """Per level below the working resolution."""
    working_steps: int
    fine_steps: int
    coarse_weights: LossWeights = _COARSE_WEIGHTS
    fine_weights: LossWeights = _FINE_WEIGHTS
    max_optimized_scale: float = MAX_OPTIMIZED_SCALE
    max_unpruned_scale: float = math.inf
    search: PatchSearch = PatchSearch()
    draft_search: PatchSearch = _FAST_SEARCH
    """Replaces `search` if the whole network is pruned."""


def plan_image(settings: Settings, size: Size) -> Schedule:
    """Returns the schedule of an image, or of the first frame of a shot."""
    steps = settings.optimize.first_iterations
    budget = _Budget(steps, steps, max(steps // _FINE_STEP_DIVISOR, 1), draft_search=_DRAFT_SEARCH)
    if settings.method.coarse_to_fine:
        budget = budget._replace(working_steps=max(steps // _WORKING_STEP_DIVISOR, 1))
    return _plan(settings, size, budget)


def plan_keyframe(settings: Settings, size: Size) -> Schedule:
    """Returns the schedule of the new regions of a later keyframe."""
    return _plan_regions(settings, size, _KEYFRAME_COARSE_WEIGHTS, _KEYFRAME_FINE_WEIGHTS)


def _plan_regions(
    settings: Settings, size: Size, coarse: LossWeights, fine: LossWeights
) -> Schedule:
    steps = settings.optimize.iterations
    budget = _Budget(steps, steps, steps, coarse, fine)
    if settings.method.coarse_to_fine:
        budget = budget._replace(
            working_steps=max(steps // _WORKING_STEP_DIVISOR, 1),
            fine_steps=max(settings.optimize.first_iterations // _FINE_STEP_DIVISOR, 1),
            max_optimized_scale=_MAX_KEYFRAME_OPTIMIZED_SCALE,
        )
    if settings.optimize.network_width == "auto":
        budget = budget._replace(
            max_unpruned_scale=_MAX_KEYFRAME_UNPRUNED_SCALE, search=_KEYFRAME_SEARCH
        )
    return _plan(settings, size, budget)


def plan_all_pixels(settings: Settings, size: Size) -> Schedule:
    """Returns the schedule of a later frame if there are no keyframes. `ruder` gets one level."""
    steps = settings.optimize.iterations
    return _plan(settings, size, _Budget(steps, steps, steps))


def plan_new_pixels(settings: Settings, size: Size) -> Schedule:
    """Returns the schedule between keyframes. Coarse levels would dissolve a fast subject."""
    if not settings.method.refine:
        weights = _COARSE_WEIGHTS._replace(temporal=_NEW_PIXEL_WEIGHTS.temporal)
        return _plan_regions(settings, size, weights, _NEW_PIXEL_WEIGHTS)
    size = fit_size(size, round(_MAX_NEW_PIXEL_SCALE * settings.run.working_size), MIN_SIDE_PX)
    layers = _select_shallow_layers(settings)[:_NEW_PIXEL_LAYERS]
    level = Level(
        size,
        settings.optimize.frame_iterations,
        _NEW_PIXEL_WEIGHTS.scale(settings),
        is_pruned=True,
        style_layers=layers,
        content_layers=layers[-1:],
        stroke_blend=_NEW_PIXEL_STROKES,
        max_pruned_step=_MAX_NEW_PIXEL_STEP,
        patch_blend=None,
        patch_search=_FAST_SEARCH,
        patch_px=_choose_patch_px(size),
    )
    return Schedule(size, [], [level])


def _plan(settings: Settings, size: Size, budget: _Budget) -> Schedule:
    if settings.optimize.network_width == "pruned":
        budget = budget._replace(max_unpruned_scale=0, search=budget.draft_search)
    if not settings.method.refine:
        weights = budget.coarse_weights._replace(total_variation=_FINE_WEIGHTS.total_variation)
        budget = budget._replace(coarse_weights=weights)
        return Schedule(size, _plan_coarse(settings, fit_size(size, max(size)), budget), [])
    working_size = fit_size(size, settings.run.working_size)
    fine = [_plan_fine(settings, one, budget) for one in _upsampling_sizes(working_size, size)]
    return Schedule(size, _plan_coarse(settings, working_size, budget), fine)


def _plan_coarse(settings: Settings, working_size: Size, budget: _Budget) -> list[Level]:
    pyramid = _pyramid_sizes(working_size)
    levels: list[Level] = []
    for size in pyramid if settings.method.coarse_to_fine else [working_size]:
        steps = budget.working_steps if size == working_size else budget.pyramid_steps
        if levels and steps == 1:  # a single step is not checked, and leaves specks
            steps = 0
        level = Level(
            size,
            steps,
            budget.coarse_weights.scale(settings),
            is_pruned=max(size) > budget.max_unpruned_scale * settings.run.working_size,
            style_layers=settings.style.layers if settings.style.weight else (),
            content_layers=settings.content.layers if settings.content.weight else (),
            patch_blend=None if size == pyramid[0] else _COARSE_PATCHES,  # keeps the layout
            patch_search=budget.search,
            patch_px=_choose_patch_px(working_size),  # gives longer strokes on smaller levels
            step_blur_px=_COARSE_STEP_BLUR_PX,
            context_weight=1,
            is_fine=False,
        )
        levels.append(level)
    return levels


def _plan_fine(settings: Settings, size: Size, budget: _Budget) -> Level:
    scale = max(size) / settings.run.working_size
    has_only_patches = settings.method.patches and scale > budget.max_optimized_scale
    return Level(
        size,
        0 if has_only_patches else budget.fine_steps,
        budget.fine_weights.scale(settings),
        is_pruned=scale > budget.max_unpruned_scale,
        style_layers=_select_shallow_layers(settings),
        stroke_blend=_PRUNED_STROKES if settings.optimize.network_width == "pruned" else None,
        patch_blend=_FINE_PATCHES,
        patch_search=budget.search,
        patch_px=_choose_patch_px(size),
    )


def _select_shallow_layers(settings: Settings) -> tuple[str, ...]:
    first, *others = sorted(settings.style.layers)
    return first, *(name for name in others if name < _FIRST_DEEP_LAYER)


def _choose_patch_px(size: Size) -> int:
    return max(px for side, px in _PATCH_PX_BY_MIN_SIDE.items() if max(size) >= side)


def _pyramid_sizes(size: Size) -> list[Size]:
    """Returns sizes that double, ending with `size`."""
    longer, shorter = _MIN_PYRAMID_SIDES_PX
    if max(size) < 2 * longer or min(size) < 2 * shorter:
        return [size]
    return [*_pyramid_sizes(_halve(size)), size]


def _upsampling_sizes(start: Size, size: Size) -> list[Size]:
    """Returns the intermediate sizes above `start`, ending with `size`."""
    if max(size) <= _MAX_UPSAMPLING_FACTOR * max(start):
        return [size]
    return [*_upsampling_sizes(start, _halve(size)), size]


def _halve(size: Size) -> Size:
    height, width = (max(round(side / 2), MIN_SIDE_PX) for side in size)
    return height, width
