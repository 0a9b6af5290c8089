"""Runs real members for tests, of etcdlite or of the installed etcd, on free loopback ports."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from etcdlite.tools.dump import dump_database
from tests.programs.identity import assert_real_process
from tests.support.ports import free_port

ROOT = Path(__file__).parents[3]
START_SECONDS = 30.0
FLUSH_SECONDS = 60.0
KINDS = ("etcdlite", "etcd")
NEEDS = {"etcdlite": (), "etcd": ("etcd",)}


@dataclass
class MemberProcess:
    """One member and its URLs."""

    command: list[str]
    client_url: str
    peer_url: str
    metrics_url: str
    log: Path
    process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Start the member, or restart it with the same data."""
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, cwd=ROOT, stderr=log, stdout=log)

    def wait_ready(self) -> None:
        """Wait until the member responds. Otherwise fail with its log."""
        port = int(self.client_url.rpartition(":")[2])
        end = time.monotonic() + START_SECONDS
        while time.monotonic() < end:
            assert self.process is not None
            if self.process.poll() is not None:
                break
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
                if self.command[0] == "etcd":
                    assert_real_process("etcd", self.process.pid)
                return
            time.sleep(0.02)
        raise AssertionError(f"member did not start:\n{self.log.read_text()[-4000:]}")

    async def until_flushed(self, text: str) -> None:
        """Wait until the dump of an etcdlite member's database file has this text."""
        data = self.log.with_suffix("")
        async with asyncio.timeout(FLUSH_SECONDS):
            while text not in await asyncio.to_thread("\n".join, dump_database(data)):  # noqa: ASYNC110
                await asyncio.sleep(0.05)

    def stop(self, how: int = signal.SIGTERM) -> int:
        """Stop the member with a signal. Returns its exit status."""
        if self.process is None:
            return 0
        self.process.send_signal(how)
        if how == signal.SIGSTOP:
            return 0
        status = self.process.wait(30)
        self.process = None
        return status


def member(
    kind: str,
    folder: Path,
    name: str = "m0",
    *,
    cluster: str = "",
    extra: Sequence[str] = (),
    scheme: str = "http",
) -> MemberProcess:
    """A member that is not started yet. Without `cluster` it is the only one."""
    client, peer, metrics = (free_port() for _ in range(3))
    client_url, peer_url = f"{scheme}://127.0.0.1:{client}", f"http://127.0.0.1:{peer}"
    if cluster:
        peer_url = dict(part.split("=") for part in cluster.split(","))[name]
    program = [sys.executable, "-m", "etcdlite"] if kind == "etcdlite" else ["etcd"]
    metrics_url = f"http://127.0.0.1:{metrics}"
    flags = {
        "name": name,
        "data-dir": str(folder / name),
        "listen-client-urls": client_url,
        "advertise-client-urls": client_url,
        "listen-peer-urls": peer_url,
        "initial-advertise-peer-urls": peer_url,
        "initial-cluster": cluster or f"{name}={peer_url}",
        "listen-metrics-urls": metrics_url,
    }
    command = [*program, *(f"--{flag}={value}" for flag, value in flags.items()), *extra]
    return MemberProcess(command, client_url, peer_url, metrics_url, folder / f"{name}.log")


@contextlib.contextmanager
def running(
    kind: str, folder: Path, *, extra: Sequence[str] = (), scheme: str = "http"
) -> Iterator[MemberProcess]:
    """Run one member. It is ready, and is killed at the end of the block."""
    one = member(kind, folder, extra=extra, scheme=scheme)
    one.start()
    try:
        one.wait_ready()
        yield one
    finally:
        one.stop(signal.SIGKILL)


@contextlib.contextmanager
def running_cluster(
    folder: Path, size: int = 3, *, extra: Sequence[str] = (), kind: str = "etcdlite"
) -> Iterator[list[MemberProcess]]:
    """Run members that form one cluster. Members that a test adds to the list are also stopped."""
    names = [f"m{number}" for number in range(size)]
    cluster = ",".join(f"{name}=http://127.0.0.1:{free_port()}" for name in names)
    members = [member(kind, folder, name, cluster=cluster, extra=extra) for name in names]
    try:
        for each in members:
            each.start()
        for each in members:
            each.wait_ready()
        yield members
    finally:
        for each in members:
            if each.process is not None:
                each.process.send_signal(signal.SIGCONT)
            each.stop(signal.SIGKILL)
