"""Neural style transfer for a single image or video frame.

Read `image_stylizer` first, and `docs/how-it-works.md` for the method. An image is stylized from
coarse to fine. Each resolution is a pyramid level, and the list of levels is a schedule.

From an image to its levels:

- `image_stylizer`: `ImageStylizer`, the entry point, which runs all the stages.
- `schedule`: the resolution, step count and loss weights of each level.
- `levels`: `LevelRunner`, which carries out one level.
- `inputs`: the images, masks and style weights that a level reads.

Optimisation:

- `losses`: the formulas of the losses.
- `terms`: the losses, bound to their targets for one tile of a level.
- `objective`: the weighted sum of the loss terms, and its gradient.
- `optimizers`: L-BFGS and Adam.

Additions to the method of Gatys et al.:

- `color_transfer`: gives the content image the style's colours before optimisation.
- `patches`, `strokes`: copy small and large patches of the style into the image.
- `people`, `dinov2`: find faces and skin.
- `saliency`, `skin`: protect the shape of subjects, and the tone of skin.

The network and the styles:

- `vgg`, `weights`, `prune`: the feature extractor, its weight files and a faster, pruned version.
- `style_bank`: the style images, with cached activations for each resolution.
"""
