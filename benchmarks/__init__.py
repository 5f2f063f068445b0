"""Scripts that reproduce the documented figures for speed, consistency and quality."""
