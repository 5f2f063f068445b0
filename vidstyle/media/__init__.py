"""Reading and writing of videos, images and image sequences. Only this package imports `av`."""
