"""Neural style transfer for a single image."""
