"""Stylizes a frame between two keyframes: its content image, its new pixels and its steps."""

from functools import partial

import torch
from torch import Tensor

from vidstyle.color.transfer import inpaint_colors
from vidstyle.nst.inputs import StylizationInputs, WarmStart
from vidstyle.nst.levels import LevelRunner
from vidstyle.nst.schedule import PyramidLevel, plan_large_strokes
from vidstyle.ops.convert import add_scaled
from vidstyle.ops.filters import mean_channel
from vidstyle.ops.outlines import find_outlines
from vidstyle.ops.resize import fit_size, resize, resize_planes, size_of
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.progress import StepCallback
from vidstyle.subjects.saliency import Saliency
from vidstyle.synthesis.strokes import measure_flatness
from vidstyle.types import People

_SPARED_DETAIL_PX = 4
"""Blur scale, in working-resolution pixels, at which `measure_flatness` tells the flat new pixels,
which get large strokes, from texture."""
_MAX_OUTLINE_SIDE_PX = 384
"""Longer side, in pixels, above which a frame is shrunk to find outlines. In a larger frame, the
edges of objects are too soft to count as steps."""
_WARPED_PIXEL_CONTENT_WEIGHT = 0.1
"""Weight of a frame's content loss on warped pixels, relative to new pixels and skin. The content
image has no strokes, so the full weight would erase the warped strokes."""
_MAX_SEARCHED_SKIN = 0.9
"""Value of the skin mask, in [0, 1], from which the patch search skips a new pixel."""


class FrameStylizer(LevelRunner):
    """A `LevelRunner` that also builds content images, fills new pixels and optimises frames.

    These methods never wait for a GPU, and so can be replayed.
    """

    def build_content(self, frame: Tensor, blend: StyleBlend, people: People[Tensor]) -> Tensor:
        """Returns the content image: a frame in the colours of the styles, with outlines.

        The outlines are found at the working resolution, so their width is the same fraction of a
        keyframe and of the smaller frame that new pixels start from. Skin gets no outlines, which
        would look like make-up on a face, and would fill a thin arm.
        """
        content = self.colors.apply(frame, blend, people)
        if not self.settings.outlines:
            return content
        side_px = min(self.settings.working_size, _MAX_OUTLINE_SIDE_PX)
        small = resize_planes(frame, fit_size(size_of(frame), side_px, min_side=1)).clamp(0, 1)
        outlines = find_outlines(small) * (1 - resize(people.skin, size_of(small), "bilinear"))
        return self.colors.draw_outlines(content, outlines, blend)

    def initialize_new_pixels(
        self,
        level: PyramidLevel,
        frame: Tensor,
        colors: Tensor,
        luminance: Tensor,
        start: WarmStart,
        blend: StyleBlend,
        people: People[Tensor],
        inpaint: bool,
    ) -> Tensor:
        """Returns a frame's content image plus strokes that are copied from the style.

        The result, (1, 3, H, W) at the size of `level`, is valid only within `start.reinitialize`.
        No saliency is estimated: all skin is protected like a face.

        Args:
            level: the result of `plan_new_pixels`.
            frame: the unstylized frame, (1, 3, h, w) in [0, 1], at the working resolution.
            colors: the result of `build_content` for `frame`.
            luminance: the mean of the unstylized frame's channels, (1, 1, H, W) in [0, 1].
            start: the warm start, at the working resolution.
            inpaint: whether new pixels take their colours from similar pixels of the warm start,
                as after a painting or in the published method, where no colour transfer gives them.
        """
        if inpaint:
            colors = inpaint_colors(colors, start.image, start.update)
        skin = self.settings.preserve_faces * people.skin
        saliency = Saliency(start.reinitialize, protection=skin, spared=skin, people=people)
        inputs = StylizationInputs(blend, colors, start, saliency)
        image = self.sample_strokes(level, colors, inputs)
        # The style's patches would replace a painting's colours, and would slow a draft down.
        if not inpaint and self.settings.network_width != "pruned":
            patches = plan_large_strokes(level, size_of(frame))
            image += resize_planes(self._find_large_strokes(patches, inputs), level.size)
        gain = self.colors.contrast_gain
        content = resize(colors - gain * mean_channel(frame), level.size, "bilinear")
        image += add_scaled(content, luminance, gain).clamp_(0, 1)
        return self.colors.clamp_chroma(image.clamp_(0, 1), blend)

    def optimize_frame(
        self,
        level: PyramidLevel,
        content: Tensor,
        start: WarmStart,
        blend: StyleBlend,
        people: People[Tensor],
        on_step: StepCallback,
    ) -> Tensor:
        """Minimises the content, style and temporal losses of a frame, from a warm start.

        Args:
            level: the result of `plan_frame`.
            content: the result of `build_content`, (1, 3, h, w) in [0, 1].
            start: the warm start, at the working resolution. Each pixel gets the fraction
                `start.update` of the optimiser's change.

        Returns:
            The change to add to `start.image`, at the size of `level`, in RGB units.
        """
        skin = self.settings.preserve_faces * people.skin
        weight = torch.maximum(start.reinitialize, skin).clamp_min(_WARPED_PIXEL_CONTENT_WEIGHT)
        weight = self.settings.content_weight * weight
        saliency = Saliency(weight, protection=skin, spared=skin, people=people)
        inputs = StylizationInputs(blend, content, start, saliency).resize(level.size)
        before = inputs.start.image
        image = self.optimize(level, before, inputs, on_step, may_cover_all=True)
        # A weak or blended style clamps only in part, which must not add up from frame to frame.
        clamp = partial(self.colors.clamp_chroma, blend=inputs.blend)
        return clamp(image) - clamp(before)

    def _find_large_strokes(self, level: PyramidLevel, inputs: StylizationInputs) -> Tensor:
        """Returns large strokes for new pixels, as a residual, (1, 3, h, w).

        Flat surfaces are rebuilt from style patches at the size of `level`, since fine strokes
        alone would leave a hatched photograph. Skin stays unchanged, and fine detail is spared, so
        that coloured lettering keeps its contrast.
        """
        skin = inputs.saliency.spared
        is_plain = (1 - skin) * measure_flatness(inputs.content, _SPARED_DETAIL_PX)
        protection = torch.lerp(skin, 1 - is_plain, self.settings.balance.objects)
        saliency = inputs.saliency._replace(protection=protection)
        inputs = inputs._replace(saliency=saliency).resize(level.size)
        start = inputs.restarted.clamp(0, 1)
        # Skin would discard its patches, so the search for them is saved.
        searched = inputs.start.reinitialize * (inputs.saliency.spared < _MAX_SEARCHED_SKIN)
        inputs = inputs._replace(start=inputs.start._replace(reinitialize=searched))
        return self.replace_patches(level, start, inputs) - start
