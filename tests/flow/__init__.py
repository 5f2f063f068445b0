"""Tests for `vidstyle.flow`."""
