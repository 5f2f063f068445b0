"""The frozen networks, and the files from which they are loaded."""
