"""Checks the import rules of `docs/architecture.md`.

Imports inside functions and under `TYPE_CHECKING` count like any other.
"""

import ast
import re
from collections import Counter
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
LEVELS = [
    {"_version", "errors", "limits", "paths", "types", "progress", "concurrency", "runtime"},
    {"device", "config", "ops"},
    {"console", "networks", "color", "flow", "media"},
    {"subjects", "synthesis"},
    {"shots"},
    {"nst"},
    {"temporal", "tracking"},
    {"engine", "finisher"},
    {"stylizer", "pipeline", "blocks"},
    {"studio"},
    {"cli"},
    {"__init__", "__main__", "worker"},
]
"""From lowest to highest. Within a level, only the modules of the lowest may import each other."""
PART_LEVELS = {
    "media": [
        {"color_spaces", "diagnostics", "privacy"},
        {"images"},
        {"decoding"},
        {"tracks", "user_inputs"},
        {"encoding"},
    ],
    "pipeline": [
        {"workspace", "workers"},
        {"job"},
        {"chunks"},
        {"plan", "saving"},
        {"segments"},
        {"scheduler"},
        {"run"},
        {"batch", "conform"},
        {"preview"},
    ],
}
"""The levels within the packages that have subpackages, from lowest to highest."""
MAX_MODULES = 18
CONFINED_DEPENDENCIES = {
    "av": "vidstyle.media",
    "ray": "vidstyle.pipeline.workers.cluster",
    "gradio": "vidstyle.studio",
}
"""Third-party packages, and the only part of vidstyle that may import each."""


def import_graph(root):
    """Maps every module of the package in `root` to the modules that it imports."""
    paths = {
        ".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__"): path
        for path in (root / "vidstyle").rglob("[!.]*.py")
    }
    return {module: set(imported_modules(path, paths)) for module, path in paths.items()}


def imported_modules(path, known_modules):
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{path} has a relative import"
            for alias in node.names:
                submodule = f"{node.module}.{alias.name}"
                yield submodule if submodule in known_modules else node.module


def subpackage_of(module):
    return "__init__" if module == "vidstyle" else module.split(".")[1]


def level_of(module):
    levels = {name: level for level, names in enumerate(LEVELS) for name in names}
    return levels[subpackage_of(module)]


@pytest.fixture(scope="module")
def graph():
    return import_graph(ROOT)


def test_packages_import_only_from_lower_levels(graph):
    violations = [
        f"{module} imports {target}"
        for module, targets in graph.items()
        for target in targets & graph.keys()
        if subpackage_of(target) != subpackage_of(module)
        and level_of(target) >= max(level_of(module), 1)
    ]
    assert not violations


@pytest.mark.parametrize("package", PART_LEVELS)
def test_parts_of_a_package_import_only_from_lower_levels(graph, package):
    levels = {name: level for level, names in enumerate(PART_LEVELS[package]) for name in names}
    parts = {name: name.split(".")[2] for name in graph if name.startswith(f"vidstyle.{package}.")}
    violations = [
        f"{module} imports {target}"
        for module, part in parts.items()
        for target in graph[module] & parts.keys()
        if parts[target] != part and levels[parts[target]] >= levels[part]
    ]
    assert not violations


def test_packages_are_small():
    for path in (ROOT / "vidstyle").rglob("__init__.py"):
        assert len([*path.parent.glob("[!._]*.py")]) <= MAX_MODULES, path


def test_confined_dependencies_are_imported_nowhere_else(graph):
    for module, targets in graph.items():
        for target in targets:
            allowed = CONFINED_DEPENDENCIES.get(target.split(".")[0], "")
            assert module.startswith(allowed), f"{module} imports {target}"


def test_shots_and_temporal_do_not_import_file_handling(graph):
    for module, targets in graph.items():
        if subpackage_of(module) in ("shots", "temporal"):
            assert "media" not in map(subpackage_of, targets & graph.keys()), module


def test_only_the_engine_builds_the_image_stylizer_and_its_context():
    for path in (ROOT / "vidstyle").rglob("[!.]*.py"):
        calls = re.findall(
            r"(?<!class )\b(?:ImageStylizer|StyleBank|ShotContext)\(", path.read_text("utf-8")
        )
        assert bool(calls) == (path.name == "engine.py"), path


def test_test_modules_do_not_import_each_other():
    for path in (ROOT / "tests").rglob("[!.]*.py"):
        text = path.read_text("utf-8")
        assert not re.search(r"^ *(from|import) (\.|tests\..*test_)", text, re.MULTILINE), path


def test_modules_have_no_import_cycle(graph):
    TopologicalSorter(graph).prepare()  # raises a CycleError that lists the cycle


def test_cycle_through_the_package_root_is_detected(tmp_path):
    package = tmp_path / "vidstyle"
    package.mkdir()
    (package / "__init__.py").write_text("def load():\n    from vidstyle.job import Job")
    (package / "job.py").write_text("from vidstyle import __version__")
    with pytest.raises(CycleError):
        TopologicalSorter(import_graph(tmp_path)).prepare()


def test_no_two_modules_share_a_name(graph):
    names = Counter(module.rpartition(".")[2] for module in graph)
    assert not [name for name, count in names.items() if count > 1]


def test_every_package_has_a_directory_of_tests():
    for path in (ROOT / "vidstyle").glob("*/**/__init__.py"):
        package = path.parent.relative_to(ROOT / "vidstyle")
        assert any((ROOT / "tests" / package).glob("test_*.py")), path


def test_architecture_page_names_only_what_exists():
    text = (ROOT / "docs" / "architecture.md").read_text("utf-8")
    for module, names in re.findall(r"`(?!tests)(\w+(?:/\w+)+)([\w.]*)`", text):
        source = (ROOT / "vidstyle" / f"{module}.py").read_text("utf-8")
        for name in names.removesuffix(".py").split(".")[1:]:
            assert re.search(rf"^ *(def |class |){name}\b", source, re.MULTILINE), name
