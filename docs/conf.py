"""Sphinx configuration: `make docs`.

The source directory is the repository root, so that the same relative links work on the site and
in the repository.
"""

from sphinx.application import Sphinx

from vidstyle import __version__

project = "vidstyle"
copyright = "The vidstyle authors"
release = __version__

extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]
root_doc = "README"
include_patterns = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "benchmarks/README.md",
    "docs/*.md",
    "docs/*.rst",
    "integrations/*/README.md",
    "sample_media/CREDITS.md",
]
exclude_patterns = [".*", "site"]

default_role = "code"
smartquotes = False  # they would turn the two hyphens of a flag into a dash
autodoc_member_order = "bysource"
autodoc_typehints = "description"
autodoc_typehints_description_target = "documented_params"
myst_enable_extensions = ["dollarmath"]
myst_heading_anchors = 3

html_theme = "furo"
html_extra_path = ["index.html"]
html_copy_source = False

NAVIGATION = """
```{toctree}
:hidden:
:caption: Guide
docs/install
docs/gallery
docs/presets
docs/colors
docs/videos
docs/revising
docs/masks
docs/keyframes
docs/batches
docs/delivery
docs/studio
docs/servers
docs/api
integrations/comfyui/README
```
```{toctree}
:hidden:
:caption: Reference
docs/options
docs/files
docs/reference
docs/stability
docs/how-it-works
docs/experiments
docs/people
docs/performance
docs/limitations
```
```{toctree}
:hidden:
:caption: Project
docs/architecture
docs/rules
benchmarks/README
CONTRIBUTING
CHANGELOG
sample_media/CREDITS
```
"""


def add_navigation(_: Sphinx, name: str, source: list[str]) -> None:
    """Appends the sidebar's entries to the README, which must stay plain Markdown."""
    if name == root_doc:
        source[0] += NAVIGATION


def setup(app: Sphinx) -> None:
    """Registers the hooks."""
    app.connect("source-read", add_navigation)
