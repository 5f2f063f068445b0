"""The version number, in its own module so that any other can import it without a cycle."""

__version__ = "0.7.0"
