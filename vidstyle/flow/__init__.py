"""Optical flow estimation, warping and occlusion reasoning."""
