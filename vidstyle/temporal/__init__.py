"""Stylization of one shot: keyframes and propagation between them."""
