"""Settings for tests of an interface, which need a stylized result, but do not measure it."""

SKIPPED_STAGES = {"color_transfer": False, "saliency": False, "frame_iterations": 0}
"""Saves DINOv2, the full VGG, the transport of the palette, and the steps between keyframes."""
