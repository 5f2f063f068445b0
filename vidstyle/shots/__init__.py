"""The analysis of shots: what is measured in the input before any frame is stylized.

Read `state` first. Its `ShotState` carries the measurements from frame to frame, and is part of
every checkpoint.

| module            | measures                      | when                 | update              |
|-------------------|-------------------------------|----------------------|---------------------|
| `cuts`            | where a shot ends             | every frame          |                     |
| `bars`            | letterbox bars                | at the shot's start  | new bars end a shot |
| `exposure`        | fades and dimmed light        | every frame          | as the background   |
| `color_reference` | colours, for colour transfer  | every frame          | within two seconds  |
| `noise`           | sensor noise                  | every eighth frame   | at once if it rises |

The updates aim at two properties, which `tests/shots/test_properties.py` checks:

1. The brightness of the result does not jump, unless the brightness of the scene does.
2. The result does not depend on how the shot began. Two seconds after a change, the colours and
   the steadiness are about those of a shot that starts there. Scenery that stays in view keeps its
   colours while an object passes.

Where the two conflict, the slow error is preferred to the sudden error.
"""
