"""Implements `ClusterHost` for a machine, by running programs and forwarding connections over ssh."""

from __future__ import annotations

import contextlib
import io
import json
import os
import shlex
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy import systemd
from deploy.access.host import RUN_TIMEOUT, HostUnreachable
from deploy.access.logs import LogFiles
from deploy.access.systemdhost import SystemdHost
from deploy.access.unitstatus import UnitStatus
from deploy.hosts import inspection
from deploy.machines import ssh
from deploy.machines.ssh import command_line, explain, forward_line, user_of
from deploy.system import external
from deploy.topology import Host

RUN_AND_PRINT_TIME = '"$@" && python3 -ISc "import time; print(time.monotonic())"'
GRACE = 5.0  # seconds for `ssh` to exit after its input is closed


@dataclass
class Machine(SystemdHost):
    """A machine reached over ssh, with its `planned` units.

    A machine can be unreachable, but it is never known to be down.
    """

    entry: Host  # the host's entry in the topology
    planned: Sequence[str] = ()

    def __post_init__(self) -> None:
        self.host = self.entry.name

    @property
    def ssh_port(self) -> int:
        return ssh.port_of(self.entry)

    def units(self) -> dict[str, UnitStatus]:
        return self.services(self.planned)

    def _output_and_time(self, command: Sequence[str]) -> tuple[str, float]:
        printed = self._output(["sh", "-c", RUN_AND_PRINT_TIME, "sh", *command])
        output, _, now = printed.rstrip().rpartition("\n")
        return output, float(now)

    def unit_name(self, name: str) -> str:
        """Resolve a name to one of the cluster's units. Raises ValueError for any other, such as sshd."""
        unit = systemd.OUR_NAMES.get(name, name)
        if unit not in self.planned:
            raise ValueError(f"{self.host} has no unit {name!r} (there are {', '.join(self.planned)})")
        return unit

    def read_config(self, path: str) -> str | None:
        done = self._ask(["cat", path])
        return done.stdout if done.returncode == 0 else None

    def read_process(self, pid: int, pattern: str) -> str:
        return self._output(["sh", "-c", f"cat /proc/{pid:d}/{pattern}"])

    def log_names(self) -> list[str]:
        return list(self.planned)

    def log_sources(self, units: Sequence[str]) -> list[LogFiles]:
        return [LogFiles(self.host, {unit: _log(unit) for unit in units}, self.command)] if units else []

    def log_tail(self, unit: str, lines: int) -> list[str]:
        return self._ask(["tail", "-n", str(lines), _log(unit)]).stdout.splitlines()

    def command(self, command: Sequence[str]) -> list[str]:
        return command_line(self.entry, shlex.join(command))

    def run(
        self, command: Sequence[str], stdin: str = "", timeout: float = RUN_TIMEOUT
    ) -> subprocess.CompletedProcess[str]:
        output = io.BytesIO()
        try:
            code, errors = ssh.run(self.entry, shlex.join(command), output.write, stdin.encode(), timeout)
        except ssh.NoSession as error:
            raise HostUnreachable(self.host, error.cause) from None
        return subprocess.CompletedProcess(command, code, output.getvalue().decode(errors="replace"), errors)

    def execute(self, command: Sequence[str]) -> int:
        os.execvp("ssh", self.command(command))

    def shell(self) -> int:
        os.execvp("ssh", command_line(self.entry, "exec ${SHELL:-/bin/sh}", terminal=True))

    def inspect(self, argument: str, timeout: float) -> str:
        """Send `inspection.py` over ssh and run it.

        The script verifies that ssh reached the right address.
        """
        argument = json.dumps({**json.loads(argument), "address": self.entry.address})
        done = self.run(["python3", "-", argument], Path(inspection.__file__).read_text(), timeout)
        return done.stdout or ssh.complaint(done.stderr)

    @contextlib.contextmanager
    def dial(self, port: int, timeout: float, address: str = "127.0.0.1") -> Iterator[socket.socket]:
        """Connect to a port as seen from the machine.

        If the block raises OSError and ssh printed an error, a ConnectionError with that cause is raised
        instead.
        """
        near, far = socket.socketpair()
        with tempfile.TemporaryFile() as errors, near:
            with far:
                command, end = forward_line(self.entry, port, address), far.fileno()
                process = subprocess.Popen(command, stdin=end, stdout=end, stderr=errors)
            near.settimeout(timeout)
            try:
                yield near
            except OSError as error:
                _stop(process, near)
                errors.seek(0)
                if words := errors.read().decode(errors="replace"):
                    raise ConnectionError(explain(user_of(self.entry), words)) from error
                raise
            finally:
                _stop(process, near)


def _log(unit: str) -> str:
    return f"/var/log/{unit}.log"


def _stop(process: subprocess.Popen[bytes], connection: socket.socket) -> None:
    """Close a connection, and wait until its `ssh` has exited."""
    connection.close()
    external.finish(process, GRACE)
