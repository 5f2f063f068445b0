"""The frozen networks, and the files from which they are loaded.

- `vgg`, `convolution`: the feature extractor of the losses, and its convolution layer.
- `prune`: a faster VGG with only the channels that matter for a style.
- `dinov2`: the feature extractor by which `subjects.people` finds faces, skin and hair.
- `weights`: locates, downloads and reads the files of the networks.
"""
