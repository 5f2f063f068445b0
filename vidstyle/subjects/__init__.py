"""Finds what must stay recognisable in a frame: people, captions and salient objects.

- `people`: the masks of faces, skin and hair. Read this module first.
- `skin_hue`: the pixels that have the colour of skin, which is fast but no proof of a person.
- `captions`: the mask of lettering, which strokes would smear.
- `text_lines`: finds the lines of text from which that mask is made.
- `text_tracing`: traces the strokes of each line.
- `saliency`: turns people and objects into a weight of the content loss.
"""
