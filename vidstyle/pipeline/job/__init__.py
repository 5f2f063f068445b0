"""A job's paths and settings, their checks, and the files that they name."""
