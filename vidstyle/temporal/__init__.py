"""Stylization of one shot: each frame starts from the previous one, and from keyframes."""
