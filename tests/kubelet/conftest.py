"""Settings for tests of whole kubelets: they poll often, and mount nothing on the machine."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from componentbase import virtualtime
from kubelet import agent
from kubelet.base.blocking import BlockingCalls
from kubelet.linux import cgroups
from kubelet.volumes import host
from kubelet.volumes.intree import local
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


@pytest.fixture(autouse=True)
def no_binds_on_the_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    """A kubelet may bind a local volume only in a child of `in_own_mounts`."""
    real_bind, this_process = local.bind, os.getpid()

    def bind(source: dict[str, str], path: Path) -> None:
        if os.getpid() == this_process:
            raise PermissionError("the test has no mount namespace")
        real_bind(source, path)

    monkeypatch.setattr(local, "bind", bind)


@pytest.fixture
def cgroups_in_folders(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a plain folder count as a mount of cgroup version 2 once it has the file `cgroup.controllers`."""

    def version(mount: Path = cgroups.MOUNT) -> int:
        return 2 if (mount / "cgroup.controllers").exists() else 1

    monkeypatch.setattr(cgroups, "version", version)


@pytest.fixture
def play(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    monkeypatch.setattr(agent, "RELIST", 0.02)
    monkeypatch.setattr(agent, "HOUSEKEEPING", 0.02)
    monkeypatch.setattr(agent, "MANIFESTS", 0.02)
    # Virtual time waits only for the threads of the loop's own pool.
    monkeypatch.setattr(BlockingCalls, "call", lambda self, uid, name, work: asyncio.to_thread(work))

    def run(scenario: Callable[[World], Awaitable[None]]) -> None:
        virtualtime.run(World(tmp_path).play(scenario), virtualtime.VirtualClock(time.time()))

    return run
