"""Films for the tests of revisions."""

import shutil

import pytest

from tests.pipeline.helpers import cheap_keywords
from tests.pipeline.plan.film import Film


@pytest.fixture
def film(tmp_path):
    """A film without a workspace."""
    return Film(tmp_path)


@pytest.fixture
def plain_film(tmp_path):
    """A film whose jobs only copy its frames, for tests that count frames and files."""
    return Film(tmp_path, cheap_keywords(style_weight=0))


@pytest.fixture(scope="session")
def finished_directory(tmp_path_factory):
    film = Film(tmp_path_factory.mktemp("finished"))
    assert not film.run().reports
    return film.directory


@pytest.fixture
def finished_film(film, finished_directory):
    """A film after its first job."""
    shutil.copytree(finished_directory, film.directory, dirs_exist_ok=True)
    return film
