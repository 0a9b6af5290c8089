"""docs/contributing/upstream.md names files that exist, and leads to each controller, plugin and kind."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from apiserver.admission.plugins import ORDER
from controllers.registry import CONTROLLERS
from scheduler.plugins import PLUGINS

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/contributing/upstream.md").read_text()
ENTRY = re.compile(r"([^;→\n]+) → `([^`]+)`")

REGISTERED = {
    "kube-controller-manager": {entry.alias: entry.controller for entry in CONTROLLERS},
    "Admission": {plugin.__name__: plugin for plugin in ORDER},
    "kube-scheduler": {name: make for name, (make, _) in PLUGINS.items()},
}


def test_each_entry_leads_to_a_file_or_folder() -> None:
    paths = [path for _, path in ENTRY.findall(PAGE)]
    assert len(paths) == PAGE.count("→") > 0
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize("heading", REGISTERED)
def test_each_registered_name_leads_to_the_file_of_its_class(heading: str) -> None:
    section = PAGE.partition(f"\n## {heading}")[2].partition("\n## ")[0]
    shown = {name: path for words, path in ENTRY.findall(section) for name in re.findall("`(.+?)`", words)}
    real = {name: f"{each.__module__.replace('.', '/')}.py" for name, each in REGISTERED[heading].items()}
    assert {name: shown.get(name) for name in real} == real


def test_each_file_that_declares_a_kind_is_named() -> None:
    files = [path for path in ROOT.glob("api*/kinds/*.py") if re.search(r"\bKind\(", path.read_text())]
    assert files
    assert [path.name for path in files if f"`{path.relative_to(ROOT)}`" not in PAGE] == []
