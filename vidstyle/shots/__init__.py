"""The analysis of shots: what is measured in the input before any frame is stylized.

A first pass reads the whole shot before any of its frames is stylized:

- `cuts` compares each frame with its neighbours, and ends the shot at a cut.
- `letterbox` finds letterbox bars. If a letterbox comes or goes, the shot ends.
- `black` decides whether a frame is black.
- `illumination` estimates the illumination gain of each frame: fades, dips, lamps and flashes.
- `scan` runs the pass, and returns a `ShotScan`.

In the second pass, `normalization` takes the letterbox and the illumination gain off each frame,
and puts them back on the result. All other modules see only normalised frames. The `ShotState` of
`shot_state` carries their measurements from frame to frame, and is part of every checkpoint:

- `color_reference` compares each frame with the reference frame of the colour transfer. After a
  lasting change, the reference turns into the current frame within two seconds.
- `noise` measures the sensor noise in every eighth frame. The estimate rises at once, and falls
  slowly.

`style_schedule` gives each frame its style weights and masks, and `descriptor` describes the frame
in the colours of those styles.

The package aims at three properties, which the tests in `tests/shots` check:

1. The brightness of the result does not jump, unless the brightness of the scene does.
2. An illumination gain below the shot's prevailing gain dims the result about in proportion, at any
   pace and frame rate, except in pixels that stay bright. When the light returns, so does the
   result.
3. Two seconds after new content has arrived, the colours and the temporal consistency are about the
   same as in a shot that starts there. Scenery keeps its colours while an object passes.
"""
