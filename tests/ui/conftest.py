"""Fixtures for the tests of the command."""

import logging

import pytest


@pytest.fixture(autouse=True)
def restore_logger():
    logger = logging.getLogger("vidstyle")
    level, handlers = logger.level, list(logger.handlers)
    yield
    logger.setLevel(level)
    logger.handlers[:] = handlers
