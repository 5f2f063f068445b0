"""Optical flow, and the pixels that it cannot carry over. Warping itself is in `ops.warp`."""
