"""Stateless image operations shared by all stages.

Read `dispatch` and `resize` first: they show the conventions of the other modules. Arrays are
(H, W) or (H, W, C), tensors are (N, C, H, W), and sizes are (height, width).
"""
