"""Reads the logs of a host's daemons, and builds the commands that print them."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

BLOCK = 1 << 16
# The container runtime adds this prefix to each line of a pod's log.
CONTAINER_PREFIX = re.compile(r"^\S+ std(?:out|err) [FP] ")


def with_rotated(path: str | Path) -> list[str]:
    """Return the paths of a log's rotated file and its current file, oldest first. Either may not exist."""
    return [f"{path}.1", str(path)]


@dataclass(frozen=True)
class LogFiles:
    """A set of log files on one host. `paths` maps each unit to its file.

    `command` wraps a command line so that it runs where these paths are visible, by default locally.
    """

    host: str
    paths: Mapping[str, str]
    command: Callable[[Sequence[str]], list[str]] = list

    def tail(self, lines: int | None, *, follow: bool) -> list[str]:
        """Return a command that prints the last `lines` of each log, or all lines if it is None.

        Each log follows a `==> PATH <==` heading.
        """
        files = [file for path in self.paths.values() for file in ([path] if follow else with_rotated(path))]
        return self.command(["tail", "-v", "-n", str(lines or "+1"), *(["-F"] if follow else []), *files])


class Journal(LogFiles):
    """The log of one service in the systemd journal. `paths` holds the service name instead of a file."""

    def tail(self, lines: int | None, *, follow: bool) -> list[str]:
        # With `--unit`, systemd's messages about each restart would push the daemon's last output out of
        # view.
        script = 'echo "==> $0 <=="; exec journalctl --quiet --all -o cat "$@" _SYSTEMD_UNIT="$0.service"'
        options = [f"--lines={lines or 'all'}", *(["--follow"] if follow else [])]
        return self.command(["sh", "-c", script, *self.paths.values(), *options])


def last_lines(path: Path, count: int) -> list[str]:
    """Read the end of a local log. The result is empty if the file does not exist. Raises OSError."""
    try:
        file = path.open("rb")
    except FileNotFoundError:
        return []
    with file:
        size, length, data = file.seek(0, os.SEEK_END), 0, b""
        while length < size and data.count(b"\n") <= count:
            length = min(max(2 * length, BLOCK), size)
            file.seek(size - length)
            data = file.read(length)
    lines = data.splitlines()[-count:] if count else []
    return [CONTAINER_PREFIX.sub("", line.decode(errors="replace")) for line in lines]
