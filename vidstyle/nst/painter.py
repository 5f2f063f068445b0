"""Paints pictures: forms with the whole network at a small size, then strokes at full size.

Every frame is toned first (see `nst.tone`). The result is the source of its painting.
"""

from __future__ import annotations

from collections.abc import Sequence

import torch

from vidstyle.errors import UsageError
from vidstyle.imaging import fitted_size, resize, resize_softly, size_of
from vidstyle.nst.forms import Forms, coarse_to_fine, without_detail
from vidstyle.nst.optimizers import Minimizer
from vidstyle.nst.progress import Tell, nothing, part_of
from vidstyle.nst.saliency import Finder
from vidstyle.nst.strokes import Strokes
from vidstyle.nst.styles import Styles
from vidstyle.nst.target import Blend, Effort, Parts, Target
from vidstyle.nst.tone import extend_colors
from vidstyle.nst.vgg import load_vgg19
from vidstyle.settings import Settings

_FORMS_SHARE = 0.6
"""Approximate share of the time that forms take, for progress."""
_MOVING = 4.0
"""Saliency of what moves by itself; see `Target`. The network may overlook it."""


class Painter:
    """Paints pictures like one or more styles. Call `start_shot` first.

    Pictures are (1, 3, H, W) float32 RGB in [0, 1], on the network's device.

    Args:
        styles: the style pictures; there may be none.
        settings: all that users can set.
        start: the picture to start from, if `--init` names a file.

    Attributes:
        bold: the effort for a picture, and for paint that stays long.
        half_bold: with fewer steps for forms: for worn paint, and for strips beside old paint.
        quick: for paint that is soon replaced.
        strokes_only: like `quick`, for small parts.
    """

    def __init__(
        self,
        styles: Sequence[torch.Tensor],
        settings: Settings,
        start: torch.Tensor | None = None,
    ) -> None:
        if not (settings.content.weight or (styles and settings.style.weight)):
            raise UsageError(
                "there is no style and no content to paint; give a style, or raise content.weight"
            )
        self.device = resolve_device(settings.run.device)
        self._network = load_vgg19(settings.run.weights, self.device)
        pictures = [style.to(self.device) for style in styles]
        self._styles = Styles(pictures, settings, self._network)
        self._settings = settings
        self._start = start
        self._minimize = Minimizer(self._network, settings.optimize.optimizer)
        self._strokes = Strokes(self._styles, settings, self._minimize)
        first = settings.optimize.first_iterations
        self.bold = Effort(first, max(first // 2, 1), is_bold=True)
        later = settings.optimize.iterations
        self.half_bold = self.bold._replace(form_steps=later)
        self.quick = Effort(later, later, is_bold=False)
        self.strokes_only = Effort(0, later, is_bold=False)

    @property
    def mpx_steps(self) -> float:
        """Total cost so far; see `Objective`."""
        return self._minimize.mpx_steps

    def start_shot(self, tone_frame: torch.Tensor) -> None:
        """Sets the frame, (1, 3, h, w), that gives a shot its colours; see `nst.tone`."""
        self._styles.start_shot(tone_frame)
        self._forms = Forms(self._network, self._styles, self._settings, self._minimize, tone_frame)
        self._finder = Finder(self._network, tone_frame, self._settings.content.weight)

    def for_comparing(self, frame: torch.Tensor, blend: Blend) -> torch.Tensor:
        """Gives a frame the colours of the styles, to compare it with others of the shot."""
        return self._styles.for_comparing(frame, blend)

    def paint(self, frame: torch.Tensor, blend: Blend, tell: Tell = nothing) -> torch.Tensor:
        """Paints a whole frame. The result has its size."""
        source = self._styles.toned(frame, blend)
        size = fitted_size(*size_of(source), self._settings.run.paint_size)
        start = resize(self._begin(source, coarse_to_fine(size)[0], blend), size)
        everywhere = torch.ones_like(start[:, :1])
        nowhere = torch.zeros_like(everywhere)
        target = Target(
            source=source,
            old=source,
            new=everywhere,
            dropped=everywhere,
            saliency=nowhere,
            faces=nowhere,
            blend=blend,
        )
        return self._paint(frame, start, target, self.bold, tell)

    def repaint(
        self,
        painting: torch.Tensor,
        frame: torch.Tensor,
        parts: Parts[torch.Tensor],
        blend: Blend,
        effort: Effort,
        tell: Tell = nothing,
    ) -> torch.Tensor:
        """Paints the new parts of a frame, and returns the complete painting.

        Args:
            painting: (1, 3, H, W): the painting of other frames, warped to this one.
            frame: (1, 3, H, W).
            parts: where to paint, and how.
            blend: the styles.
            effort: how much work it gets.
            tell: see `Tell`.
        """
        source = self._styles.toned(frame, blend)
        size = size_of(parts.new)
        start = extend_colors(resize(source, size), resize(painting, size), parts.dropped)
        if effort.is_bold:
            start = torch.lerp(start, without_detail(start), parts.dropped)
        target = Target(
            source=source,
            old=painting,
            new=parts.new,
            dropped=parts.dropped,
            saliency=_MOVING * self._settings.content.weight * parts.moving,
            faces=torch.zeros_like(parts.new),
            blend=blend,
        )
        painted = self._paint(frame, start, target, effort, part_of(tell, 0, 1, shows=False))
        if effort.is_bold:
            return painted
        # Without patches, a few steps leave fringes in colours that no style has.
        new = resize_softly(parts.new, size_of(painted))
        return torch.lerp(painted, self._styles.clamped(painted, blend), new)

    def _paint(
        self, frame: torch.Tensor, start: torch.Tensor, target: Target, effort: Effort, tell: Tell
    ) -> torch.Tensor:
        """Paints what is new: its forms at the size of `start`, then strokes at full size."""
        if not effort.form_steps:
            return self._strokes.add(start, target, effort, tell)
        small = target.resized(size_of(start))
        saliency, faces = self._finder.find(frame, small.new)
        saliency = torch.maximum(saliency, small.saliency)  # what moves is salient already
        small = small._replace(saliency=saliency, faces=faces)
        target = target._replace(saliency=saliency, faces=faces)
        if effort.is_bold and self._styles.has_planes:
            target = target._replace(source=self._styles.in_planes(target))
            small = target.resized(size_of(start))
        forms = self._forms.paint(start, small, effort, part_of(tell, 0, _FORMS_SHARE))
        kept = small.new * (1 - small.freedom)  # large strokes would distort eyes and mouths
        forms = torch.lerp(forms, small.source, kept)
        tell_part = part_of(tell, _FORMS_SHARE, 1 - _FORMS_SHARE)
        return self._strokes.add(forms, target, effort, tell_part)

    def _begin(self, source: torch.Tensor, size: tuple[int, int], blend: Blend) -> torch.Tensor:
        """Returns the start for the optimiser, at the coarsest size."""
        init = self._settings.optimize.init
        if init == "noise":
            generator = torch.Generator().manual_seed(self._settings.run.seed)
            noise = torch.randn((1, 3, *size), generator=generator)
            return (0.5 + 0.15 * noise).clamp(0, 1).to(self.device)
        if self._start is not None:
            return resize(self._start.to(self.device), size)
        if self._styles.pictures and init == "style":
            strongest = blend.weights.index(max(blend.weights))
            return resize(self._styles.pictures[strongest], size)
        return resize(source, size)


def resolve_device(name: str) -> torch.device:
    """Returns the device. `auto` is the first available of CUDA, MPS and CPU.

    Raises:
        UsageError: there is no such device.
    """
    available = ["cpu"]
    if torch.backends.mps.is_available():
        available.insert(0, "mps")
    if torch.cuda.is_available():
        available.insert(0, "cuda")
    if name == "auto":
        name = available[0]
    try:
        return torch.empty(0, device=name).device
    except (RuntimeError, AssertionError) as error:
        raise UsageError(
            f"run.device {name}: cannot be used; this machine has {' and '.join(available)}"
        ) from error
