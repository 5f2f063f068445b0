"""Video stylization of one shot: each frame is warped from stylized frames, and then optimised.

Read `propagation` first. It holds the default method, and its docstring lists the steps.
`driver.stylize_shot` is the entry point.

What depends only on the input is analysed ahead on the CPU. What depends on stylized frames is a
tensor on the job's device.

Terms that the modules share:

- Active area: the part of a frame between the letterbox bars. Only this part is stylized.
- Normalised frame: the active area, divided by the illumination gain of fades, lamps and flashes.
- (H, W) is the render size, and (h, w) the working resolution, at which flow and masks are
  computed. Inside the methods, both sizes cover only the active area.
- Images and their differences are in 8-bit grey levels, also as float32, except in a `WarmStart`.
- Masks are (1, 1, h, w) in [0, 1], and flows (1, 2, h, w) in pixels.
- Strokes: the brush texture that stylization adds to the content.
- Keyframe: a frame that is stylized ahead of the frames before it, as a long-term reference. A
  given keyframe is supplied from outside: a painting, or a frame that was stylized elsewhere.
- Painting: a frame that the user has painted over, and has passed to `--keyframes`.
- Reference: a stylized frame that is warped to the current frame. The "reference frame" of a shot
  is unrelated: it is the input frame to which the colour transfer is fitted.
- Content descriptor: the colour-transferred frame, (1, C, h, w), by which frames are compared.
- Warp confidence: how well a warped reference matches the current frame, per pixel, in [0, 1].
"""
