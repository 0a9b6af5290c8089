"""The client of a host's supervisor, with a supervisor that accepts slowly."""

from __future__ import annotations

import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from deploy.access import control
from deploy.access.control import Control, HostDown


def test_a_full_queue_is_waited_for(short_path: Path) -> None:
    path = short_path / "host.sock"
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        listener.bind(str(path))
        listener.listen(0)
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as first:
            first.connect(str(path))  # the queue is full now
            accepting = threading.Timer(0.05, lambda: listener.accept()[0].close())
            accepting.start()
            assert Control("host", path).is_up()
            accepting.join()


def test_a_queue_that_stays_full_is_a_host_that_is_down(
    short_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(control, "TIMEOUT", 0.05)
    path = short_path / "host.sock"
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        listener.bind(str(path))
        listener.listen(0)
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as first:
            first.connect(str(path))
            with pytest.raises(HostDown, match="is not accepting commands"):
                Control("host", path).pid()


@pytest.mark.parametrize("drops", [control.SEND_ATTEMPTS - 1, control.SEND_ATTEMPTS])
def test_a_client_that_was_dropped_connects_again(drops: int, monkeypatch: pytest.MonkeyPatch) -> None:
    pairs = [socket.socketpair() for _ in range(drops + 1)]
    for _, dropped in pairs[:drops]:
        dropped.close()
    connections = (connection for connection, _ in pairs)
    monkeypatch.setattr(Control, "_connect", lambda _: next(connections))
    client, supervisor = pairs[-1]
    with client, supervisor:
        supervisor.sendall(b'{"units": {}}\n')
        if drops < control.SEND_ATTEMPTS:
            assert Control("host", Path()).call("status") == {"units": {}}
        else:
            with pytest.raises(HostDown, match="is not accepting commands"):
                Control("host", Path()).call("status")


@pytest.mark.needs("root")
def test_a_host_outside_the_callers_pid_namespace_has_no_pid(short_path: Path) -> None:
    """The kernel reports 0 for such a peer, and kill(0) would signal the caller's own process group."""
    path = short_path / "host.sock"
    program = f"from deploy.access.control import *; print(Control('worker-0', Path({str(path)!r})).pid())"
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        listener.bind(str(path))
        listener.listen()
        command = ["unshare", "--pid", "--fork", sys.executable, "-c", program]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout == ""
    assert "Refused: host worker-0 runs in a PID namespace that this command cannot see" in done.stderr
