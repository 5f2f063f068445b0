name: Bug report
description: An error, or an unexpected stylization result
labels: [bug]
body:
  - type: textarea
    id: command
    attributes:
      label: Command
      description: The full command line and its output.
      placeholder: vidstyle clip.mp4 style.jpg -o stylized.mp4
      render: text
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Version
      description: The output of `vidstyle --version`.
      render: text
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Report
      description: >-
        For a problem with speed, memory or a GPU: the output of `python -m benchmarks.report`, run in
        the repository. It takes a few minutes.
  - type: textarea
    id: clip
    attributes:
      label: Short clip
      description: >-
        Attach a second or two of video that reproduces the problem, and the style image. Uploads are public.
        To extract a clip: ffmpeg -ss 12 -i clip.mp4 -t 2 part.mp4
    validations:
      required: true
  - type: textarea
    id: expected
    attributes:
      label: Expected behaviour
