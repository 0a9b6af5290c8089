"""The fixtures that several files of this folder use."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.bringup.livecluster import LiveCluster
from tests.support import memoryapi


@pytest.fixture
def server() -> Iterator[memoryapi.Server]:
    with memoryapi.serving() as running:
        yield running


@pytest.fixture
def cluster(server: memoryapi.Server, tmp_path: Path) -> LiveCluster:
    return LiveCluster(server, tmp_path / "state")
