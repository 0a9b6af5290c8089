"""`down` waits for an NFS server that works, and reports one that does not."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy.hosts import nfsflush
from deploy.hosts.nfsflush import Export

VOLUME = "/var/lib/kubelet/pods/{}/volumes/kubernetes.io~nfs/v"
MOUNTS = f"""\
20 1 8:1 / / rw - ext4 /dev/sda1 rw
31 20 0:50 / {VOLUME.format("a")} rw,relatime shared:5 - nfs4 10.0.0.9:/data rw,vers=4.1,port=0,addr=10.0.0.9
32 20 0:50 / {VOLUME.format("b")} rw - nfs4 10.0.0.9:/data rw,vers=4.1,port=0,addr=10.0.0.9
33 20 0:51 / {VOLUME.format("c")} ro - nfs4 10.0.0.9:/other ro,addr=10.0.0.9
34 20 0:52 / /my\\040files rw - nfs nas:/old rw,vers=3,port=3049,mountaddr=10.0.0.7,addr=10.0.0.8
"""
STATISTICS = """\
device /dev/sda1 mounted on / with fstype ext4
device 10.0.0.9:/data mounted on /a with fstype nfs4 statvers=1.1
\topts:\trw,vers=4.1
\tbytes:\t1 2 3 4 5 600 7 8
device 10.0.0.9:/data2 mounted on /b with fstype nfs4 statvers=1.1
\tbytes:\t1 2 3 4 5 9000 7 8
"""


def test_the_kernels_tables_are_read() -> None:
    assert nfsflush.exports(MOUNTS.encode()) == [
        Export("10.0.0.9:/data", ("10.0.0.9", 2049), (Path(VOLUME.format("a")), Path(VOLUME.format("b")))),
        Export("nas:/old", ("10.0.0.8", 3049), (Path("/my files"),)),
    ]
    assert nfsflush.accepted_bytes(STATISTICS, "10.0.0.9:/data") == 600


@pytest.mark.parametrize(
    ("accepted", "is_reachable", "seconds", "problem"),
    [
        (lambda now: now // 5, lambda now: False, 3600, ""),
        (lambda now: max(0, now - 90), lambda now: now > 8, 3600, ""),
        (lambda now: min(now, 20), lambda now: False, 30, "unreachable for 10 s"),
        (lambda now: 0, lambda now: True, 300, "accepted no data for 300 s"),
    ],
)
def test_the_wait_lasts_while_the_server_works(
    monkeypatch: pytest.MonkeyPatch,
    accepted: Callable[[int], int],
    is_reachable: Callable[[int], bool],
    seconds: int,
    problem: str,
) -> None:
    now = 0

    def is_done() -> bool:
        nonlocal now
        now += 1
        return now == 3600

    monkeypatch.setattr(nfsflush, "time", Mock(time, monotonic=lambda: now))
    found = nfsflush.wait(is_done, lambda: accepted(now), lambda: is_reachable(now))
    assert (now, problem in found, bool(found)) == (seconds, True, bool(problem))


def test_the_error_of_a_flush_is_reported(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert nfsflush.flush(Export("a:/", server.getsockname(), (tmp_path / "gone",))).startswith("sync: ")
