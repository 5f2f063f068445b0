"""The analysis of shots: what is measured in the input before any frame is stylized.

A first pass reads the whole shot before any of its frames is stylized:

- `cuts` compares each frame with its neighbours, and ends the shot at a cut.
- `bars` finds letterbox bars. If bars come or go, the shot ends.
- `black` decides whether a frame is black.
- `light` estimates the light on each frame: fades, dips, lamps and flashes.
- `scan` runs the pass, and returns a `ShotScan`.

In the second pass, `scene` takes the bars and the light off each frame, and puts them back on the
result. All other modules see only the scene. The `ShotState` of `state` carries their measurements
from frame to frame, and is part of every checkpoint:

- `color_reference` compares each frame with the reference frame of the colour transfer. After a
  lasting change, the reference turns into the current frame within two seconds.
- `faces` measures the skin tone of the faces once per second, and approaches the result slowly.
- `noise` measures the sensor noise in every eighth frame. The estimate rises at once, and falls
  slowly.

The package aims at three properties, which the tests in `tests/shots` check:

1. The brightness of the result does not jump, unless the brightness of the scene does.
2. Light below the shot's prevailing light multiplies the result by about the same gain, at any pace
   and frame rate, except in pixels that stay bright. When the light returns, the result returns.
3. Two seconds after new content has arrived, the colours and the temporal consistency are about the
   same as in a shot that starts there. Scenery keeps its colours while an object passes.
"""
