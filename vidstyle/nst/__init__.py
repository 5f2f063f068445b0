"""Neural style transfer of one image, by optimising the pixels against VGG.

Read `image_stylizer` first, and `docs/how-it-works.md` for the method. An image is stylized from
coarse to fine. Each resolution is a pyramid level, and the list of levels is a schedule.

The additions to the method of Gatys et al. are in the packages `color`, `subjects` and `synthesis`.
"""
