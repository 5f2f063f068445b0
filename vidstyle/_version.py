"""The version number, in a separate module so that importing the version causes no cycle."""

__version__ = "1.10.0"
