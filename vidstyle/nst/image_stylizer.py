"""Stylizes one image: colour transfer, a coarse stage, then refinement at the output size."""

from __future__ import annotations

import torch

from vidstyle.config.settings import Settings
from vidstyle.errors import SettingName, UsageError
from vidstyle.nst.coarse import CoarseStage, pyramid_sizes, remove_detail
from vidstyle.nst.color_transfer import inpaint_colors
from vidstyle.nst.inputs import StepBudget, StyleBlend, StylizationInputs, UpdateMasks
from vidstyle.nst.optimizers import Minimizer
from vidstyle.nst.refine import RefinementStage
from vidstyle.nst.saliency import SaliencyEstimator
from vidstyle.nst.style_targets import StyleBank, StyleTargets
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.progress import ProgressCallback, ignore_progress, sub_progress, timed
from vidstyle.types import Size

_COARSE_TIME_FRACTION = 0.6
_MOVING_CONTENT_WEIGHT = 4.0
"""Lower limit for independently moving objects, which the saliency estimator can miss."""


class ImageStylizer:
    """Stylizes the frames of one shot, or a single image.

    Images are (1, 3, H, W) float32 RGB in [0, 1], on the network's device.

    Args:
        styles: shared between shots.
        reference_frame: at the working resolution. It fixes the colour transfer and the scale of
            the content loss for the whole shot.
        init_image: the image that `optimize.init` names, if any.

    Attributes:
        full: the budget for a single image, and for regions that stay visible for long.
        reduced: fewer coarse steps, for distorted texture and strips along the frame border.
        short: for regions that the next frames replace.
        refine_only: like `short`, for small regions.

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
                "there is neither a style nor a content loss; give a style image, or raise %s",
                SettingName("content.weight"),
            )
        network = styles.network
        self.device = network.device
        self.targets = StyleTargets(styles, settings, reference_frame)
        self._style_images = styles.images
        self._settings = settings
        self._init_image = init_image
        self._minimize = Minimizer(network, settings.optimize.optimizer)
        self._saliency = SaliencyEstimator(network, reference_frame, settings.content.weight)
        self._coarse = CoarseStage(network, self.targets, settings, self._minimize, reference_frame)
        self._refine = RefinementStage(self.targets, settings, self._minimize)
        first = settings.optimize.first_iterations
        later = settings.optimize.iterations
        self.full = StepBudget(first, max(first // 2, 1), replace_patches=True)
        self.reduced = self.full._replace(coarse_steps=later)
        self.short = StepBudget(later, later, replace_patches=False)
        self.refine_only = StepBudget(0, later, replace_patches=False)

    @property
    def mpx_steps(self) -> float:
        """The cost so far; see `Objective`."""
        return self._minimize.mpx_steps

    @timed("optimisation")
    def stylize(
        self, frame: torch.Tensor, blend: StyleBlend, progress: ProgressCallback = ignore_progress
    ) -> torch.Tensor:
        """Stylizes a whole frame. The result has the frame's size."""
        content = self.targets.transfer_colors(frame, blend)
        size = fit_size(size_of(content), self._settings.run.working_size)
        initial = resize(self._initialize(content, pyramid_sizes(size)[0], blend), size)
        ones = torch.ones_like(initial[:, :1])
        zeros = torch.zeros_like(ones)
        inputs = StylizationInputs(
            content=content,
            warped=content,
            update_mask=ones,
            reinitialize_mask=ones,
            content_weight=zeros,
            face_mask=zeros,
            blend=blend,
        )
        return self._optimize(frame, initial, inputs, self.full, progress)

    @timed("optimisation")
    def stylize_warm_start(
        self,
        warped: torch.Tensor,
        frame: torch.Tensor,
        masks: UpdateMasks,
        blend: StyleBlend,
        budget: StepBudget,
        progress: ProgressCallback = ignore_progress,
    ) -> torch.Tensor:
        """Stylizes a frame, starting from the `warped` previous stylized frame of the same size.

        Only the pixels in `masks.update` change. The masks are at the working resolution.
        """
        content = self.targets.transfer_colors(frame, blend)
        size = size_of(masks.update)
        initial = inpaint_colors(resize(content, size), resize(warped, size), masks.reinitialize)
        if budget.replace_patches:
            initial = torch.lerp(initial, remove_detail(initial), masks.reinitialize)
        inputs = StylizationInputs(
            content=content,
            warped=warped,
            update_mask=masks.update,
            reinitialize_mask=masks.reinitialize,
            content_weight=_MOVING_CONTENT_WEIGHT * self._settings.content.weight * masks.moving,
            face_mask=torch.zeros_like(masks.update),
            blend=blend,
        )
        progress = sub_progress(progress, 0, 1, pass_image=False)
        stylized = self._optimize(frame, initial, inputs, budget, progress)
        if budget.replace_patches:
            return stylized
        # Without patch replacement, a few steps leave colour fringes outside the style's gamut.
        update_mask = resize(masks.update, size_of(stylized), "bilinear")
        return torch.lerp(stylized, self.targets.clamp_colors(stylized, blend), update_mask)

    def _optimize(
        self,
        frame: torch.Tensor,
        initial: torch.Tensor,
        inputs: StylizationInputs,
        budget: StepBudget,
        progress: ProgressCallback,
    ) -> torch.Tensor:
        """Runs the coarse stage at the size of `initial`, then the refinement stage."""
        if not budget.coarse_steps:
            return self._refine.run(initial, inputs, budget, progress)
        small = inputs.resize(size_of(initial))
        content_weight, face_mask = self._saliency.estimate(frame, small.update_mask)
        content_weight = torch.maximum(content_weight, small.content_weight)
        small = small._replace(content_weight=content_weight, face_mask=face_mask)
        inputs = inputs._replace(content_weight=content_weight, face_mask=face_mask)
        if budget.replace_patches and self.targets.has_planes:
            inputs = inputs._replace(content=self.targets.apply_planes(inputs))
            small = inputs.resize(size_of(initial))
        coarse_progress = sub_progress(progress, 0, _COARSE_TIME_FRACTION)
        coarse = self._coarse.run(initial, small, budget, coarse_progress)
        foreground = small.update_mask * (1 - small.background)
        coarse = torch.lerp(coarse, small.content, foreground)  # large strokes distort faces
        refine_progress = sub_progress(progress, _COARSE_TIME_FRACTION, 1 - _COARSE_TIME_FRACTION)
        return self._refine.run(coarse, inputs, budget, refine_progress)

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
            return resize(self._style_images[dominant], size)
        return resize(content, size)
