"""Carries the approved frames and their looks over to a new edit. Read `step` first."""
