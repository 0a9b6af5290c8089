"""The logs of a host's daemons, and the commands that print them."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

BLOCK = 1 << 16
# The container runtime puts this before each line of a pod's log.
CONTAINER_PREFIX = re.compile(r"^\S+ std(?:out|err) [FP] ")


@dataclass(frozen=True)
class LogFiles:
    """Some log files of one host. `paths` has the file of each unit.

    `command` makes the command line for a program that can see these paths. By default they are local.
    """

    host: str
    paths: Mapping[str, str]
    command: Callable[[Sequence[str]], list[str]] = list

    def tail(self, lines: int | None, *, follow: bool) -> list[str]:
        """The command that prints the last `lines` of each log, or all, after the title `==> PATH <==`."""
        suffixes = ("",) if follow else (".1", "")
        files = [path + suffix for path in self.paths.values() for suffix in suffixes]
        return self.command(["tail", "-v", "-n", str(lines or "+1"), *(["-F"] if follow else []), *files])


class Journal(LogFiles):
    """The entries of one service in systemd's journal. The name of the service is its path."""

    def tail(self, lines: int | None, *, follow: bool) -> list[str]:
        # With `--unit`, what systemd says about each restart would hide the last words of the daemon.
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
