"""The analysis of shots: what is measured in the input before any frame is stylized.

A first pass (`cuts`, `scan`) finds each shot's end, letterbox and illumination gain. In the second
pass, `normalization` takes the letterbox and the gain off each frame, and puts them back on the
result. All other modules see only normalised frames, and `shot_state` carries their measurements.

The package aims at three properties, which the tests in `tests/shots` check:

1. The brightness of the result does not jump, unless the brightness of the scene does.
2. An illumination gain below the shot's prevailing gain dims the result about in proportion, at any
   pace and frame rate, except in pixels that stay bright. When the light returns, so does the
   result.
3. Two seconds after new content has arrived, the colours and the temporal consistency are about the
   same as in a shot that starts there. Scenery keeps its colours while an object passes.
"""
