"""Fixtures of the studio. They import it late, since Gradio is optional."""

import gc
import shutil
from functools import partial

import pytest

from tests.pipeline.helpers import SKIPPED_STAGES, fast_keywords
from vidstyle.config.loading import is_built_in, preset_values

FAST_SETTINGS = fast_keywords(working_size=128)  # halves the sides of the larger clips


def replace_presets(monkeypatch, values):
    monkeypatch.setattr(
        "vidstyle.config.parsing.preset_values",
        lambda file: values if is_built_in(file) else preset_values(file),
    )


@pytest.fixture
def fast_settings(monkeypatch):
    """Uses a small working size, few iterations and shallow layers, and skips the costly stages."""
    replace_presets(monkeypatch, FAST_SETTINGS | SKIPPED_STAGES | {"patches": False})


@pytest.fixture
def all_stages(fast_settings, monkeypatch):
    """Restores the stages that `fast_settings` skips, for a test that measures the stylization."""
    replace_presets(monkeypatch, FAST_SETTINGS)


@pytest.fixture(scope="module")
def launch_chromium():
    """A function that starts a browser."""
    sync_api = pytest.importorskip("playwright.sync_api")
    path = shutil.which("chromium") or shutil.which("google-chrome")
    if not path:
        pytest.skip("Chromium is not installed")
    with sync_api.sync_playwright() as playwright:
        yield partial(playwright.chromium.launch, executable_path=path)


@pytest.fixture(scope="module")
def browser(launch_chromium):
    with launch_chromium() as browser:
        yield browser


@pytest.fixture
def expect():
    return pytest.importorskip("playwright.sync_api").expect


@pytest.fixture
def server(request, tmp_path, monkeypatch):
    """The address at which a new studio is served, and that studio. The parameter is `--host`."""
    from tests.studio.helpers import shut_down
    from vidstyle.studio import bundled_styles, launch
    from vidstyle.studio.page import build_page
    from vidstyle.studio.session import Studio

    monkeypatch.setattr("secrets.token_urlsafe", lambda _=None: "password")
    monkeypatch.setenv("GRADIO_TEMP_DIR", str(tmp_path / ".cache" / "uploads"))
    studio = Studio(bundled_styles())
    page = build_page(studio)
    monkeypatch.setattr("webbrowser.open", bool)
    launch(page, getattr(request, "param", None))
    yield page.local_url, studio
    shut_down(studio)
    page.close()
    gc.collect()  # keeps Gradio's unclosed-file warnings out of other tests


@pytest.fixture
def open_tab(browser, server):
    """A function that shows the studio in a new tab. No request may leave the local address."""
    address, _ = server
    requested_urls = []

    def open_tab():
        # A screen of 1366×768, without the bars of the browser and the system.
        tab = browser.new_page(viewport={"width": 1366, "height": 620})
        tab.set_default_timeout(60_000)
        tab.on("request", lambda request: requested_urls.append(request.url))
        tab.goto(address)
        return tab

    yield open_tab
    for context in browser.contexts:
        context.close()
    network_urls = [url for url in requested_urls if url.startswith(("http", "ws"))]
    assert network_urls
    assert all(address in url for url in network_urls)


@pytest.fixture
def browser_tab(open_tab, server):
    """A tab of Chromium that shows a new studio, and that studio."""
    _, studio = server
    return open_tab(), studio


@pytest.fixture
def no_previews(monkeypatch):
    """Saves the time of previews and thumbnails in a test that does not look at them."""
    monkeypatch.setattr("vidstyle.studio.tasks.FramePreview.run", lambda _: None)
    monkeypatch.setattr("vidstyle.studio.survey.Survey._render_thumbnails", lambda _: None)
