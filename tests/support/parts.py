"""A plugin that puts each test in a part, by what it costs. `pytest --part NAME` selects tests."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support import needs

PARTS = {
    "medium": "needs no cluster, but seconds of CPU time for its file; CI runs it after `make test`",
    "slow": "needs no cluster, but more than 2 s, a browser, or a program of `make programs`",
    "cluster": "starts a cluster or hosts, and then mostly waits",
    "serial": "needs the whole machine: it races daemons or compares the machine",
}
"""A test is in the part of its nearest mark, and without one it is `quick`."""
SELECTIONS = {
    "core": "a test with a cluster that `make test` runs",
    "ci": "a slow test, or one with a cluster, that `.ci/run` runs",
}
FOLDERS = {
    "unfriendly": ("cluster", "root", "kubectl", "curl", "locale-gen"),
    "e2e": ("cluster", "root", "kubectl"),
    "real": ("slow",),
    "released": ("cluster", "git-history"),
}
"""The part of the tests in these folders, and then what they all need."""
MIXED_FOLDERS = ("real/control/", "real/parity/", "real/slips/")
"""These comparisons also run without the real daemons, so only the marks of a test say its part."""
IN_A_FOLDER_TIMEOUT = 900
_FILE_MARK = re.compile(rf"^pytestmark = \[?\s*pytest\.mark\.({'|'.join(PARTS)})\b", re.MULTILINE)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", action="append", choices=["quick", *PARTS, *SELECTIONS], help="run only these")


def pytest_configure(config: pytest.Config) -> None:
    for name, meaning in (PARTS | SELECTIONS).items():
        config.addinivalue_line("markers", f"{name}: {meaning}")


def _of_folder(file: Path) -> tuple[str, ...]:
    path = str(file).removeprefix(f"{needs.ROOT}/tests/")
    return () if path.startswith(MIXED_FOLDERS) else FOLDERS.get(path.partition("/")[0], ())


def needs_of(item: pytest.Item) -> list[str]:
    return [need for mark in item.iter_markers("needs") for need in mark.args]


def part_of(item: pytest.Item) -> str:
    default, *_ = (*_of_folder(item.path), "quick")
    part = next((mark.name for mark in item.iter_markers() if mark.name in PARTS), default)
    return "slow" if part in {"quick", "medium"} and needs.FETCHED.intersection(needs_of(item)) else part


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the import of a file whose folder or `pytestmark` shows that the run wants none of its tests."""
    wanted = set(config.getoption("part") or ())
    if not wanted or wanted - {"quick", "medium", *SELECTIONS}:
        return None  # False would overrule pytest's own reasons, such as --ignore
    if collection_path.suffix != ".py":
        return None
    source = collection_path.read_text()
    if any(f"mark.{name}" in source for name in wanted & SELECTIONS.keys()):
        return None
    # A mark can make a test of any file medium, but no mark makes it quick.
    is_skipped = _of_folder(collection_path) or (wanted <= {"quick", "core"} and _FILE_MARK.search(source))
    return True if is_skipped else None


def pytest_itemcollected(item: pytest.Item) -> None:
    if of_folder := _of_folder(item.path):
        item.add_marker(pytest.mark.needs(*of_folder[1:]))
        if item.get_closest_marker("timeout") is None:
            item.add_marker(pytest.mark.timeout(IN_A_FOLDER_TIMEOUT))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not (wanted := set(config.getoption("part") or ())):
        return
    selections = wanted & SELECTIONS.keys()
    chosen = {
        item for item in items if part_of(item) in wanted or any(map(item.get_closest_marker, selections))
    }
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = [item for item in items if item in chosen]
