"""Optical flow estimation, and the detection of pixels that a flow cannot carry over.

- `estimators` computes the flow between two frames, or reads the flow from .flo files. Read this
  module first.
- `flashes` makes an estimate robust against a change of the light.
- `occlusion` measures where a warped frame matches the current frame: the occlusion mask of Ruder
  et al., the warp confidence and the disocclusion mask.
- `camera` detects a static camera, and makes flat regions follow a moving camera.

Warping itself is in `vidstyle.ops.warp`.
"""
