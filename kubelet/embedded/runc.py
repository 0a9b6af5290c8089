"""Calls runc. Blocking, standard library only.

A bundle is a directory with a `config.json`. Its name is the container's id. runc keeps its state in the
bundle too, so `runc --root <bundle>/runc list` shows the container.
"""

from __future__ import annotations

import json
import os
import select
import subprocess
from collections.abc import Sequence

from componentbase import linux

CONFIG = "config.json"
STATE = "runc"
TIMEOUT = 50.0  # seconds for one call
NO_STREAMS = (subprocess.DEVNULL,) * 3


class RuncFailed(OSError):
    """The text is runc's own message."""


class Runc:
    """runc for one bundle. All methods raise OSError. `stdio` are the three streams of a new process."""

    def __init__(self, program: str, bundle: str, *, has_cgroups: bool) -> None:
        self._program = program
        self._bundle = bundle
        self._id = os.path.basename(bundle)
        self._has_cgroups = has_cgroups

    def run(self, options: Sequence[str], stdio: Sequence[int]) -> None:
        """Create the container and start its first process. runc then exits, and leaves it an orphan."""
        # The kernel gives an ordinary user only 200 keys, and each keyring counts as one.
        keyring = [] if self._has_cgroups else ["--no-new-keyring"]
        self._call(["run", "--detach", *keyring, *options], stdio)

    def exec(self, options: Sequence[str], stdio: Sequence[int]) -> None:
        """Start one more process in the container, also as an orphan."""
        self._call(["exec", "--detach", *options], stdio)

    def update(self, resources: dict[str, object]) -> None:
        """Change the limits of the running container."""
        with os.fdopen(linux.memory_file("resources"), "w+") as file:
            json.dump(resources, file)
            file.seek(0)
            self._call(["update", "--resources=-"], (file.fileno(), subprocess.DEVNULL, subprocess.DEVNULL))

    def delete(self) -> None:
        """Kill what is left of the container, and remove its cgroups. It may be gone already."""
        self._call(["delete", "--force"], NO_STREAMS)

    def _call(self, arguments: Sequence[str], stdio: Sequence[int]) -> None:
        # runc's standard error becomes that of the container, so its own errors come from its log.
        # The log is in memory, because probes and stops must work on a full disk.
        with os.fdopen(linux.memory_file("runc-log"), errors="replace") as log:
            flags = [
                f"--root={self._bundle}/{STATE}",
                f"--log=/proc/{os.getpid()}/fd/{log.fileno()}",
                "--log-format=json",
                # For runc, "rootless" means that it goes on if it may not create a cgroup.
                f"--rootless={'auto' if self._has_cgroups else 'true'}",
            ]
            process = subprocess.Popen(
                [self._program, *flags, *arguments, self._id],
                cwd=self._bundle,
                env={"PATH": os.environ.get("PATH", "")},  # with NOTIFY_SOCKET, runc would talk to systemd
                stdin=stdio[0],
                stdout=stdio[1],
                stderr=stdio[2],
            )
            code = _wait(process)
            if code != 0:
                raise RuncFailed(last_error(log.read()) or f"runc {arguments[0]}: exit status {code}")


def _wait(process: subprocess.Popen[bytes]) -> int:
    """The exit status. `Popen.wait` with a timeout would poll, and notice the exit up to 50 ms late."""
    try:
        with os.fdopen(linux.open_process(process.pid), "rb") as handle:
            exit_event = select.poll()
            exit_event.register(handle, select.POLLIN)
            if not exit_event.poll(TIMEOUT * 1000):
                raise RuncFailed(f"runc did not finish within {TIMEOUT:.0f}s")
    except OSError:
        process.kill()
        process.wait()
        raise
    return process.wait()


def last_error(log: str) -> str:
    """The message of the last error in runc's log, or "". Pure."""
    for line in reversed(log.splitlines()):
        try:
            entry = json.loads(line)
        except ValueError:  # runc was killed in the middle of a line
            continue
        if entry.get("level") in ("error", "fatal"):
            return str(entry["msg"])
    return ""
