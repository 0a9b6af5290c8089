"""etcd's `--log-outputs`: the log goes to stderr, stdout, files or systemd's journal."""

from __future__ import annotations

import contextlib
import logging
import socket
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from componentbase import log

JOURNAL: Final = "systemd/journal"
JOURNAL_SOCKET: Final = Path("/run/systemd/journal/socket")
# The priorities of syslog, by which `journalctl --priority` selects.
_PRIORITIES: Final = {logging.CRITICAL: 2, logging.ERROR: 3, logging.WARNING: 4, logging.INFO: 6}
_DEBUG_PRIORITY: Final = 7


def check(outputs: Sequence[str]) -> None:
    """Raises ValueError."""
    if "default" in outputs and len(outputs) > 1:
        raise ValueError('"default" cannot stand beside other outputs')


def setup(outputs: Sequence[str], *, format: str, level: str) -> None:
    """Send all logging of this process to the outputs. Raises OSError if a file cannot be opened."""
    handlers = [_handler(output) for output in outputs or ["default"]]
    log.setup("etcdlite", format="etcd-json" if format == "json" else "text")
    root = logging.getLogger()
    (standard,) = root.handlers
    root.removeHandler(standard)
    for handler in handlers:
        handler.setFormatter(standard.formatter)
        root.addHandler(handler)
    root.setLevel(level.upper())


def _handler(output: str) -> logging.Handler:
    if output in ("default", "stderr"):
        return logging.StreamHandler(sys.stderr)
    if output == "stdout":
        return logging.StreamHandler(sys.stdout)
    if output == JOURNAL:
        return JournalHandler(JOURNAL_SOCKET)
    return logging.FileHandler(output, encoding="utf-8")


class JournalHandler(logging.Handler):
    """Sends each record to journald, in its native protocol. As in etcd, stderr gets what it cannot take."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self._path = path
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)  # a journal that hangs must not stop Raft

    def emit(self, record: logging.LogRecord) -> None:
        line = self.format(record)
        message = line.encode(errors="backslashreplace")
        fields = f"PRIORITY={_PRIORITIES.get(record.levelno, _DEBUG_PRIORITY)}\nSYSLOG_IDENTIFIER=etcd\n"
        # In this form a value has a length, so a line break in it begins no further field.
        datagram = fields.encode() + b"MESSAGE\n" + len(message).to_bytes(8, "little") + message + b"\n"
        try:
            self._socket.sendto(datagram, str(self._path))
        except OSError:
            with contextlib.suppress(OSError):
                print(line, file=sys.stderr, flush=True)

    def close(self) -> None:
        self._socket.close()
        super().close()
