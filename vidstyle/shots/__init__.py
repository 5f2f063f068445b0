"""The analysis of shots: what is measured in the input before any frame is stylized.

Read `state` first. Its `ShotState` carries the measurements from frame to frame, and is part of
every checkpoint.

- `cuts` compares each frame with its neighbours, and ends the shot at a cut.
- `bars` finds letterbox bars once, at the start of the shot. If bars come or go, the shot ends.
- `exposure` measures fades and dimmed light in each frame. The result darkens only when the
  background of the input does, or in a fade.
- `color_reference` compares the colours of each frame with the reference frame of the colour
  transfer. After a lasting change, the reference turns into the current frame within two seconds.
- `noise` measures the sensor noise in every eighth frame. The estimate rises at once, and falls
  slowly.

The updates aim at two properties, which `tests/shots/test_properties.py` checks:

1. The brightness of the result does not jump, unless the brightness of the scene does.
2. The result does not depend on how the shot began. Two seconds after a change, the colours and
   the temporal consistency are about the same as in a shot that starts there. Scenery that stays in
   view keeps its colours while an object passes.

Where the two properties conflict, a slow error is preferred to a sudden error.
"""
