"""Object selection, mask tracking and matting."""
