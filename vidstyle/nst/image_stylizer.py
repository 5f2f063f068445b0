"""Stylizes one image: colour transfer, a coarse stage, then refinement at the output size."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np
import torch

from vidstyle.config.settings import MethodSettings, Settings
from vidstyle.errors import UsageError
from vidstyle.nst.coarse import CoarseStage, remove_detail
from vidstyle.nst.color_transfer import inpaint_colors
from vidstyle.nst.inputs import (
    MAX_REFINE_SCALE,
    StepBudget,
    StyleBlend,
    StylizationInputs,
    UpdateMasks,
)
from vidstyle.nst.optimizers import Minimizer
from vidstyle.nst.patches import PatchSearch
from vidstyle.nst.refine import RefinementStage
from vidstyle.nst.saliency import SaliencyEstimator
from vidstyle.nst.skin import SkinDetector
from vidstyle.nst.style_targets import StyleBank, StyleTargets
from vidstyle.ops.contours import smooth_along_contours
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.tiling import crop, update_tiles
from vidstyle.progress import ProgressCallback, ignore_progress, sub_progress, timed
from vidstyle.types import Region, Size

_COARSE_TIME_FRACTION = 0.6
_PRUNED_SALIENCY_SIDE_PX = 256
_FEW_PATCH_CANDIDATES = 2048
_FRAME_SEARCH = PatchSearch(candidates=512, overlap=2, iterations=1)


class ImageStylizer:
    """Stylizes the frames of one shot, or a single image.

    Images are (1, 3, H, W) float32 RGB in [0, 1], on the network's device.

    Args:
        styles: shared between shots.
        reference_frame: at the working resolution, on the CPU. It fixes the colour transfer and
            the scale of the content loss.
        init_image: the image that `optimize.init` names, if any.

    Raises:
        UsageError: both the content loss and the style loss are disabled.
    """

    def __init__(
        self,
        styles: StyleBank,
        settings: Settings,
        reference_frame: torch.Tensor,
        init_image: torch.Tensor | None = None,
    ) -> None:
        if not (settings.content.weight or styles.layers):
            raise UsageError(
                "there is neither a style nor a content loss; "
                "give a style image, or raise --content-weight"
            )
        if not styles.layers:  # content reconstruction: the additions all serve a style
            disabled = MethodSettings(**dict.fromkeys(MethodSettings.model_fields, False))
            settings = settings.model_copy(update={"method": disabled})
        network = styles.network
        self.device = network.device
        self.targets = StyleTargets(styles, settings, reference_frame)
        self.detect_skin = SkinDetector(reference_frame)
        self._style_images = styles.images
        self._settings = settings
        self._init_image = init_image
        self._minimize = Minimizer(settings.optimize.optimizer)
        self._saliency = SaliencyEstimator(network, reference_frame, settings.content.weight)
        self._coarse = CoarseStage(self.targets, settings, self._minimize, reference_frame)
        self._refine = RefinementStage(self.targets, settings, self._minimize)
        self._first_budget, self._keyframe_budget = _step_budgets(settings)
        steps = settings.optimize.frame_iterations
        self._frame_budget = StepBudget(
            0, 0, steps, max_full_width_px=0, patch_search=_FRAME_SEARCH
        )

    def needs_edges(self, size: Size) -> bool:
        """Returns whether results of this size are too large for the edge loss to keep text."""
        settings = self._settings
        is_large = max(size) > MAX_REFINE_SCALE * settings.run.working_size
        return is_large and settings.method.refine and settings.content.weight > 0

    def take_cost(self) -> float:
        """Returns the cost since the last call; see `Objective`."""
        cost = self._minimize.mpx_steps
        self._minimize.mpx_steps = 0.0
        return cost

    @property
    def losses(self) -> Mapping[str, float]:
        """The weighted loss terms before the latest optimiser step."""
        return self._minimize.losses

    @timed("optimisation")
    def stylize(
        self, frame: torch.Tensor, blend: StyleBlend, progress: ProgressCallback = ignore_progress
    ) -> torch.Tensor:
        """Stylizes a whole frame. The result has the frame's size."""
        content = self.targets.transfer_colors(frame, blend)
        size = self._coarse_size(content)
        initial = resize(self._initialize(content, self._coarse.level_sizes(size)[0], blend), size)
        ones = torch.ones_like(initial[:, :1])
        zeros = torch.zeros_like(ones)
        inputs = StylizationInputs(
            content=content,
            warped=content,
            update_mask=ones,
            reinitialize_mask=ones,
            temporal_mask=zeros,
            saliency=zeros,
            face_mask=zeros,
            blend=blend,
        )
        return self._optimize(frame, initial, inputs, self._first_budget, progress)

    @timed("optimisation")
    def stylize_warm_start(
        self,
        warped: torch.Tensor,
        frame: torch.Tensor,
        masks: UpdateMasks,
        blend: StyleBlend,
        progress: ProgressCallback = ignore_progress,
    ) -> torch.Tensor:
        """Stylizes a frame, starting from the `warped` previous stylized frame of the same size.

        Only the pixels in `masks.update` change. The masks are at the working resolution.
        """
        content = self.targets.transfer_colors(frame, blend)
        method = self._settings.method
        size = self._coarse_size(content)
        reinitialize = resize(masks.reinitialize, size, "bilinear")
        initial = resize(warped, size)
        filled = resize(content, size)
        if method.color_transfer:
            filled = inpaint_colors(filled, initial, reinitialize)
        if method.coarse_to_fine:
            filled = remove_detail(filled)
        initial = torch.lerp(initial, filled, reinitialize)
        inputs = StylizationInputs(
            content=content,
            warped=warped,
            update_mask=masks.update,
            reinitialize_mask=masks.reinitialize,
            temporal_mask=masks.temporal,
            saliency=torch.zeros_like(masks.update),
            face_mask=torch.zeros_like(masks.update),
            blend=blend,
        )
        progress = sub_progress(progress, 0, 1, pass_image=False)
        return self._optimize(frame, initial, inputs, self._keyframe_budget, progress)

    @timed("optimisation")
    def stylize_changes(
        self,
        warped: torch.Tensor,
        frame: torch.Tensor,
        masks: UpdateMasks,
        blend: StyleBlend,
        progress: ProgressCallback,
        inpaint: bool,
    ) -> torch.Tensor:
        """Like `stylize_warm_start`, but without the coarse stage, which dissolves fast subjects.

        With `inpaint`, new pixels take their colours from `warped`, which may be hand-painted.
        """
        size = size_of(frame)
        small = resize(frame, size_of(masks.update), "bilinear")
        # Only the luminance needs the full size.
        gain = self.targets.contrast_gain
        colors = self.targets.transfer_colors(small, blend) - gain * small.mean(dim=1)
        content = resize(colors, size, "bilinear").add_(gain * frame.mean(dim=1)).clamp_(0, 1)
        skin = resize(self.detect_skin(small), size, "bilinear")
        inputs = StylizationInputs(content, warped, *masks, skin, skin, blend).resize(size)
        if inpaint:
            inputs = inputs._replace(content=inpaint_colors(content, warped, inputs.update_mask))
        progress = sub_progress(progress, 0, 1, pass_image=False)
        image = self._refine.renew(inputs, self._frame_budget, progress)
        if self._frame_budget.refine_steps:  # only they add hues
            image = self.targets.clamp_chroma(image, blend)
        return self._smooth_contours(image, inputs, inputs.reinitialize_mask)

    def _coarse_size(self, content: torch.Tensor) -> Size:
        size = size_of(content)
        max_side = self._settings.run.working_size if self._settings.method.refine else max(size)
        return fit_size(size, max_side)

    def _optimize(
        self,
        frame: torch.Tensor,
        image: torch.Tensor,
        inputs: StylizationInputs,
        budget: StepBudget,
        progress: ProgressCallback,
    ) -> torch.Tensor:
        """Runs the coarse stage at the size of `image`, then the refinement stage."""
        has_refinement = self._settings.method.refine
        coarse_fraction = _COARSE_TIME_FRACTION if has_refinement else 1.0
        inputs = self._add_saliency(frame, inputs, budget)
        small = inputs.resize(size_of(image))
        image = self._coarse.run(image, small, budget, sub_progress(progress, 0, coarse_fraction))
        if has_refinement:
            refine_progress = sub_progress(progress, coarse_fraction, 1 - coarse_fraction)
            image = self._refine.run(image, inputs, budget, refine_progress)
        image = resize(image, size_of(frame)).clamp(0, 1)
        people = self._saliency.select_people(inputs.saliency)
        people = resize(people, size_of(inputs.reinitialize_mask), "bilinear")
        image = self._smooth_contours(image, inputs, people * inputs.reinitialize_mask)
        update_mask = resize(inputs.update_mask, size_of(image), "bilinear")
        return torch.lerp(image, self.targets.clamp_chroma(image, inputs.blend), update_mask)

    def _smooth_contours(
        self, image: torch.Tensor, inputs: StylizationInputs, subject: torch.Tensor
    ) -> torch.Tensor:
        """Smooths the `subject`, a mask, along the contours of the content image."""
        strength = min(self._settings.style.weight, 1.0)
        subject = resize(strength * subject, size_of(image), "bilinear")

        def smooth(tile: Region, *_: object) -> torch.Tensor:
            arrays = (to_array(crop(one, tile), np.float32) for one in (image, inputs.content))
            smoothed = to_tensor(smooth_along_contours(*arrays), self.device)
            return torch.lerp(crop(image, tile), smoothed, crop(subject, tile))

        return update_tiles(image, subject, smooth) if self._settings.method.contours else image

    def _add_saliency(
        self, frame: torch.Tensor, inputs: StylizationInputs, budget: StepBudget
    ) -> StylizationInputs:
        if not self._settings.method.saliency:
            return inputs
        size = fit_size(size_of(frame), self._settings.run.working_size)
        if budget.is_draft:  # saliency needs the full network, so it saves on size
            size = fit_size(size, _PRUNED_SALIENCY_SIDE_PX)
        update_mask = resize(inputs.update_mask, size, "bilinear")
        saliency, face_mask = self._saliency.estimate(frame, update_mask)
        return inputs._replace(saliency=saliency, face_mask=face_mask)

    def _initialize(self, content: torch.Tensor, size: Size, blend: StyleBlend) -> torch.Tensor:
        """Returns the initial image that `optimize.init` selects."""
        init = self._settings.optimize.init
        if init == "noise":
            generator = torch.Generator().manual_seed(self._settings.run.seed)
            noise = torch.randn((1, 3, *size), generator=generator)
            return (0.5 + 0.15 * noise).clamp(0, 1).to(self.device)
        if self._init_image is not None:
            return resize(self._init_image.to(self.device), size)
        if self._style_images and init == "style":
            dominant = blend.weights.index(max(blend.weights))
            return resize(self._style_images[dominant], size).to(self.device)
        return resize(content, size)


def _step_budgets(settings: Settings) -> tuple[StepBudget, StepBudget]:
    """Returns the budgets of a first frame and of a later keyframe."""
    steps = settings.optimize.first_iterations
    later_steps = settings.optimize.iterations
    has_pyramid = settings.method.coarse_to_fine
    final_steps = max(steps // 3, 1) if has_pyramid else steps  # the largest level adds least
    first = StepBudget(steps, final_steps, max(steps // 2, 1))
    later = StepBudget(later_steps, later_steps, later_steps)
    has_intervals = settings.temporal.keyframe_interval > 1
    if has_pyramid and has_intervals:
        # New regions get all refinement steps or none, since a few leave ripples.
        later = StepBudget(later_steps, max(later_steps // 3, 1), first.refine_steps, 2)
    width = settings.optimize.network_width
    if width == "pruned":
        search = PatchSearch(_FEW_PATCH_CANDIDATES // 2, overlap=2)
        first = first._replace(max_full_width_px=0, patch_search=search)
        later = later._replace(max_full_width_px=0, patch_search=_FRAME_SEARCH)
    elif width == "auto" and has_intervals:  # the coarse levels make the large strokes
        max_side = 0.6 * settings.run.working_size
        search = PatchSearch(_FEW_PATCH_CANDIDATES)
        later = later._replace(max_full_width_px=max_side, patch_search=search)
    return first, later
