"""Test machines leave nothing behind."""

from __future__ import annotations

import os
import signal
import time

import pytest

from deploy.system import cgroups
from tests.machines import supervisor, tree, world
from tests.machines.world import machines

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.needs("root"),
    pytest.mark.needs("systemd", tree.SSHD, "ssh"),
]


def test_nothing_is_left_of_machines_whose_supervisor_was_killed() -> None:
    with machines({"one": "10.0.0.40"}) as lost:
        os.kill(lost.supervisor, signal.SIGKILL)
    deadline = time.monotonic() + 300
    while lost.folder.exists():
        assert time.monotonic() < deadline, f"{lost.folder} is still there"
        world.sweep()
        time.sleep(0.1)
    left = [root / supervisor.group_of(lost.folder).lstrip("/") for root in cgroups.find().everywhere]
    assert not any(path.exists() for path in left)
