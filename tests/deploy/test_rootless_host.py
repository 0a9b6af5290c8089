"""A host of a user without root, on a machine where packages made some directories of /etc unreadable."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy.topology import TOPOLOGIES
from tests.support import elsewhere

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("root", "ip"),
]
# Root's own folder, as containerd's package makes it, with a network of the machine.
CLOSED = """
cp --archive /etc "$0" && mount --bind "$0" /etc
install -d -m 700 /etc/cni /etc/cni/net.d && echo {} > /etc/cni/net.d/05-machine.conflist
"""


@contextmanager
def user_on_closed_machine(folder: Path) -> Iterator[tuple[list[str], Path]]:
    """The prefix for command lines of the user, and the user's home."""
    home = folder / "home"
    home.mkdir()
    os.chown(home, elsewhere.USER, elsewhere.USER)
    with elsewhere.machine(reachable=[home]) as front:
        elsewhere.run([*front, "sh", "-ec", CLOSED, str(folder / "etc")])
        yield [*front, *elsewhere.as_user(home), "HARDWAY_OUTSIDE=none"], home


def test_the_folder_of_pod_networks_is_the_hosts_own(tmp_path: Path) -> None:
    with user_on_closed_machine(tmp_path) as (front, home):
        refused = subprocess.run([*front, "ls", "/etc/cni/net.d"], capture_output=True, check=False)
        assert b"Permission denied" in refused.stderr
        python, where = [*front, sys.executable, "-m"], [str(TOPOLOGIES / "lab.yaml"), str(home / "state")]
        exec_there = ["hardway", "--topology", where[0], "--state", where[1], "exec", "worker-0", "--"]
        try:
            elsewhere.run([*python, "tests.deploy.bare", *where, "up", "worker-0"])
            elsewhere.run([*python, "tests.deploy.bare", *where, "pods", "worker-0"])
            seen = elsewhere.run([*python, *exec_there, "grep", "-r", "", "/etc/cni/net.d"])
        finally:
            elsewhere.run([*python, "tests.deploy.bare", *where, "down"])
    assert seen == "/etc/cni/net.d/10-bridge.conflist:written\n"
