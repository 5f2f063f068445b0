"""The analysis of shots: what is measured in the input before any frame is stylized.

Read `state` first. Its `ShotState` carries the measurements from frame to frame, and is part of
every checkpoint.

- `cuts` compares each frame with its neighbours, and ends the shot at a cut.
- `bars` finds letterbox bars once, at the start of the shot. If bars come or go, the shot ends.
- `light` measures the light on each frame: fades, dips and lamps. The light is divided out before
  stylization, and applied to the result.
- `color_reference` compares each frame, without its light, with the reference frame of the colour
  transfer. After a lasting change, the reference turns into the current frame within two seconds.
- `faces` measures the skin tone of the faces once per second, and approaches the result slowly.
- `noise` measures the sensor noise in every eighth frame. The estimate rises at once, and falls
  slowly.

The updates aim at three properties, which `test_properties.py` and `test_light.py` check:

1. The brightness of the result does not jump, unless the brightness of the scene does.
2. Multiplying the input by a gain below 1 multiplies the result by about that gain, at any pace and
   frame rate. More light than at the start of the shot does not make the result overshoot.
3. Two seconds after new content has arrived, the colours and the temporal consistency are about the
   same as in a shot that starts there. Scenery keeps its colours while an object passes.

Where the properties conflict, a slow error is preferred to a sudden error.
"""
