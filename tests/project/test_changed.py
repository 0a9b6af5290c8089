"""`make test-changed` finds the tests that a change reaches."""

from __future__ import annotations

from pathlib import Path

import grimp
import pytest

from tests.support.changed import reached_tests

IMPORTS = (
    ("tests.pki.test_layout", "pki.layout"),
    ("pki.layout", "pki.ca"),
    ("tests.released.conftest", "deploy.system.debs"),
    ("tests.deploy.test_stock", "deploy.images.stock"),
)


@pytest.mark.parametrize(
    ("changed", "reached"),
    [
        ("pki/ca.py", "tests/pki/test_layout.py"),
        ("pki/deleted.py", "tests/pki/test_layout.py"),
        ("tests/pki/test_layout.py", "tests/pki/test_layout.py"),
        ("deploy/system/debs.py", "tests/released/test_*.py"),
        ("deploy/images/wget.sh", "tests/deploy/test_stock.py"),
        ("pki/DESIGN.md", "tests/project/test_*.py"),
        ("Makefile", "tests/**/test_*.py"),
        ("hardway/drills/shipped/pod-crashes.yaml", "tests/**/test_*.py"),
    ],
)
def test_a_change_reaches(changed: str, reached: str) -> None:
    graph = grimp.ImportGraph()
    for importer, imported in IMPORTS:
        graph.add_import(importer=importer, imported=imported)
    assert reached_tests([Path(changed)], graph) == sorted(Path().glob(reached)) != []
