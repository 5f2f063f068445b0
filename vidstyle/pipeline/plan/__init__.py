"""Finds a job's shots, and which of them the workspace holds already."""
