"""The fixtures that several files of this folder use."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from deploy.plan.state import State
from tests.deploy.backup.oldcluster import Old, ShellHost, old

__all__ = ["old"]


@pytest.fixture
def mine(old: Old, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Old:
    """A copy of the old cluster that a test may change."""
    monkeypatch.setattr("os.sync", lambda: None)
    shutil.copytree(old.state.root, tmp_path / "old", symlinks=True)
    return Old(
        State("lab", tmp_path / "old"), Path(shutil.copy(old.snapshot, tmp_path)), tmp_path / "backup.tar"
    )


@pytest.fixture
def hosts(mine: Old, tmp_path_factory: pytest.TempPathFactory) -> dict[str, ShellHost]:
    return mine.hosts(tmp_path_factory.mktemp("hosts"))
