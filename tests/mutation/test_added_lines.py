"""The mutation runner finds the lines that were added since a commit."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.mutation import scope


@pytest.mark.needs("git")
def test_only_new_and_changed_lines_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("a.py").write_text("one\ntwo\nthree\nfour\nfive\n")
    tree = subprocess.check_output(["sh", "-c", "git init -q && git add . && git write-tree"], text=True)
    Path("a.py").write_text("ONE\ntwo\nfour\nfive\nsix\nseven\n")
    assert scope.added_lines(tree.strip()) == {"a.py": {1, 5, 6}}
