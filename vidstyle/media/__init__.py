"""Reading and writing of videos, images and image sequences. Only this package imports `av`.

Read `source` first, which opens every kind of input, and then `encode`, which writes every kind of
output.

Input:

- `source`: one interface to the frames of a video, an animation, an image or an image sequence.
- `timeline`: which input frame is shown when, after trimming and frame rate conversion.
- `decode`: video decoding with FFmpeg.
- `cursor`: reads consecutive ranges of frames without seeking.
- `masks`: mask files, synchronised with the frames of the input.
- `pairing`: the rules by which masks belong to frames.
- `paintings`, `edits`: the user's paintings, and whether a file has been painted at all.
- `spool`: a temporary file for images that are needed later.
- `borders`: cropping of the plain border around a style image.
- `arrays`: images and masks that callers pass in memory, as arrays, tensors or Pillow images.

Output:

- `encode`: validation of output paths, and writing in chunks (runs of consecutive frames).
- `video`: encoding of video chunks, and joining of the chunks without re-encoding.
- `animation`: writing of animated GIF, WebP and PNG files.
- `tracks`, `subtitles`, `tags`, `packets`: copying of audio, subtitles and metadata from a video.
- `timecode`: the timecode of a later frame.
- `privacy`: which tags, EXIF and subtitles may be copied.

Used for both:

- `images`, `exr`: single image files.
- `image_headers`, `deep_images`, `profiles`: their checks, their bit depths, and their colours.
- `sequences`: the file names of image sequences.
- `color_spaces`: conversion between sRGB and YUV, wide gamut, HDR or linear light.
- `diagnostics`: capture of the messages that FFmpeg and the image libraries print.
"""
