"""Tests for `vidstyle.nst`."""
