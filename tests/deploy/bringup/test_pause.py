"""A backup's pause of a running host: its supervisor can end it, and its node stays Ready."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from deploy.backup import pause
from tests.deploy.backup.oldcluster import ShellHost
from tests.deploy.bringup.stubhosts import SMALL, StubHosts, TemporaryState
from tests.support.memoryapi import Server

pytestmark = pytest.mark.medium


def test_progress_extends_the_pause_and_renews_the_nodes_lease(
    hosts: StubHosts, server: Server, state: TemporaryState, tmp_path: Path
) -> None:
    state.with_keys()
    hosts.start(SMALL, "worker-0")
    server.create(pause.LEASES, {"metadata": {"name": "worker-0"}})
    shell, renewals = ShellHost("worker-0", tmp_path / "shell"), []
    shell.install("python3", "echo paused; cat > input")
    server.fail("PATCH")
    with pause.paused(shell, state, ["/var/lib/rows"]) as on_progress:
        assert hosts.journal() == [f"worker-0 reserve backup sh -c {pause.RESUME}"]
        for _ in range(5):
            on_progress()
            renewals.append(len(server.writes))
            time.sleep(pause.RENEWAL / 2)  # virtual time
    assert renewals == [0, 0, 1, 1, 2] and server.find(f"{pause.LEASES}/worker-0")["spec"]["renewTime"]
    assert (shell.folder / "input").read_text() == "\n" * 5
