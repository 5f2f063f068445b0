"""Neural style transfer of one image, by optimising the pixels against VGG.

Read `image_stylizer` first, and `docs/how-it-works.md` for the method. An image is stylized from
coarse to fine. Each resolution is a pyramid level, and the list of levels is a schedule.

From an image to its levels:

- `image_stylizer`: `ImageStylizer`, the entry point, which runs all the stages.
- `schedule`: the resolution, step count and loss weights of each level.
- `levels`: `LevelRunner`, which carries out one level.
- `inputs`: the images and masks that a level reads.

Optimisation:

- `losses`: the formulas of the losses.
- `terms`: the losses, bound to their targets for one tile of a level.
- `style_bank`: the style images, with cached activations for each resolution.
- `objective`: the weighted sum of the loss terms, and its gradient.
- `optimizers`: L-BFGS and Adam.

The additions to the method of Gatys et al. are in the packages `color`, `subjects` and `synthesis`.
"""
