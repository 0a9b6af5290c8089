"""Test machines that a user reaches over ssh, on a network of their own."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from tests.machines import supervisor
from tests.support.tempfolders import MACHINE_TMPDIR

BOOT_TIMEOUT = 300.0
END_TIMEOUT = 600.0
COMMAND_TIMEOUT = 300.0
NAME = "hardway-machines-"


@dataclass(frozen=True)
class World:
    """A network with machines. Commands run on a computer of the same network that is not one of them."""

    folder: Path
    supervisor: int

    @property
    def environment(self) -> dict[str, str]:
        """The environment of a user whose `ssh` knows the machines' key."""
        return {**os.environ, "PATH": f"{self.folder}/bin:{os.environ['PATH']}"}

    def run(self, *command: str, timeout: float = COMMAND_TIMEOUT) -> subprocess.CompletedProcess[str]:
        """Run a command as that user."""
        return subprocess.run(
            ["nsenter", f"--net=/proc/{self.supervisor}/ns/net", *command],
            env=self.environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=timeout,
            check=False,
        )

    def on(
        self, address: str, command: str, timeout: float = COMMAND_TIMEOUT
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on a machine."""
        return self.run("ssh", f"root@{address}", command, timeout=timeout)

    def send(self, source: Path, address: str, target: str) -> None:
        """Copy a file to a machine."""
        done = self.run("sh", "-c", f"ssh root@{address} 'cat > {target}' < {source}")
        assert done.returncode == 0, done.stdout

    def await_ssh(self, addresses: Sequence[str]) -> None:
        """Wait until all machines accept logins."""
        deadline, said = time.monotonic() + BOOT_TIMEOUT, ""
        for address in addresses:
            while (done := self.on(address, "true")).returncode != 0:
                said = done.stdout
                assert time.monotonic() < deadline, f"{address} does not accept logins: {said}"
                time.sleep(0.1)


def _claim(folder: Path) -> IO[bytes]:
    """Mark a folder as in use. The lock is held until this process and the supervisor have exited."""
    lock = (folder / "new-lock").open("wb")
    fcntl.flock(lock, fcntl.LOCK_EX)
    (folder / "new-lock").rename(folder / "lock")
    return lock


def sweep() -> None:
    """Remove what is left of machines whose supervisor was killed. All their processes hold its lock."""
    for path in MACHINE_TMPDIR.glob(f"{NAME}*/lock"):
        with contextlib.suppress(FileNotFoundError, BlockingIOError), path.open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            supervisor.sweep(path.parent)


def _make_user(folder: Path) -> None:
    key = folder / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)], check=True)
    (folder / "bin").mkdir()
    options = f"-i {key} -o UserKnownHostsFile={folder}/known_hosts -o StrictHostKeyChecking=accept-new"
    program = folder / "bin/ssh"
    program.write_text(f'#!/bin/sh\nexec /usr/bin/ssh -F none {options} -o LogLevel=ERROR "$@"\n')
    program.chmod(0o755)


@contextlib.contextmanager
def machines(addresses: Mapping[str, str]) -> Iterator[World]:
    """Boot machines (name -> address). All end with the block, or with this process."""
    sweep()
    folder = Path(tempfile.mkdtemp(prefix=NAME, dir=MACHINE_TMPDIR))
    lock = _claim(folder)
    _make_user(folder)
    process = subprocess.Popen(
        [sys.executable, "-m", "tests.machines.supervisor", str(folder)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
        pass_fds=[lock.fileno()],
        cwd=Path(__file__).parent.parent.parent,
    )
    lock.close()
    assert process.stdin is not None and process.stdout is not None
    try:
        process.stdin.write(json.dumps(dict(addresses)) + "\n")
        process.stdin.flush()
        assert process.stdout.readline() == "started\n", "the machines could not be started"
        world = World(folder, process.pid)
        world.await_ssh(list(addresses.values()))
        yield world
    finally:
        process.stdin.close()
        process.stdout.close()
        process.wait(timeout=END_TIMEOUT)
