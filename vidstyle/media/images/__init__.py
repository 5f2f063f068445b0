"""Image files, their colours, and the names of image sequences."""
