"""Settings for tests of whole kubelets: they poll often, and mount nothing on the machine."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from componentbase import virtualtime
from kubelet import agent
from kubelet.volumes import host
from tests.kubelet.world import World


@pytest.fixture(autouse=True)
def in_memory(monkeypatch: pytest.MonkeyPatch) -> dict[Path, int]:
    """The size of each tmpfs that a kubelet in this process requests. None is mounted on the machine."""
    sizes: dict[Path, int] = {}

    def mount(path: Path, size: int) -> None:
        assert not list(path.iterdir()), "these files would stay on the disk"
        sizes[path] = size
        path.chmod(host.UNFINISHED)

    monkeypatch.setattr(host, "mount_tmpfs", mount)
    return sizes


@pytest.fixture
def play(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    monkeypatch.setattr(agent, "RELIST", 0.02)
    monkeypatch.setattr(agent, "HOUSEKEEPING", 0.02)
    monkeypatch.setattr(agent, "MANIFESTS", 0.02)

    def run(scenario: Callable[[World], Awaitable[None]]) -> None:
        virtualtime.run(World(tmp_path).play(scenario), virtualtime.VirtualClock(time.time()))

    return run
