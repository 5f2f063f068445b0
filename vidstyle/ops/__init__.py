"""Stateless image operations shared by all stages."""
