"""A job's paths and settings, their checks, and the inputs and masks that are read from them."""
