"""Logging: one line per record on stderr, with the fields after the message.

    2026-01-02T03:04:05.678Z INFO kubeproxy.sync rules programmed services=12 seconds=0.031

Pass fields as `extra={"services": 12}`. A traceback follows its record in indented lines.

The levels are those of klog. `log.info` is V(0), and `log.debug` is V(4). The others have a constant:

    log.log(V2, "Successfully bound pod to node", extra={"pod": kobj(pod), "node": node_name})
"""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Callable, Mapping
from typing import Any, TextIO

_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "color_message", "taskName"}
# These libraries log every request at INFO, which is too much.
_CHATTY = ("httpx", "httpcore", "asyncio", "uvicorn.access", "hpack")
_DEBUG_VERBOSITY = 4


def level_of(verbosity: int) -> int:
    """The level of Python's logging for a verbosity of klog."""
    if verbosity < _DEBUG_VERBOSITY:
        return logging.INFO - max(verbosity, 0)
    # Level 0 would mean "not set".
    return max(logging.DEBUG - (verbosity - _DEBUG_VERBOSITY), 1)


V1 = level_of(1)
V2 = level_of(2)
V3 = level_of(3)
V5 = level_of(5)


def kobj(obj: Mapping[str, Any]) -> str:
    """An API object as logs name it: `namespace/name`, or the name alone (upstream: klog.KObj)."""
    metadata = obj.get("metadata") or {}
    name: str = metadata.get("name", "")
    namespace = metadata.get("namespace")
    return f"{namespace}/{name}" if namespace else name


def _level_name(record: logging.LogRecord) -> str:
    if record.levelno >= logging.INFO:
        return record.levelname
    return "INFO" if record.levelno > logging.DEBUG else "DEBUG"


class LineFormatter(logging.Formatter):
    """Formats records as the module describes. Control characters in messages are escaped."""

    def __init__(self, component: str) -> None:
        super().__init__()
        self._component = component

    def format(self, record: logging.LogRecord) -> str:
        stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        prefix = f"{stamp}.{int(record.msecs):03d}Z {_level_name(record)} {self._origin(record.name)} "
        fields = [f"{key}={_field(value)}" for key, value in vars(record).items() if key not in _STANDARD]
        line = " ".join([prefix + _one_line(record.getMessage()), *fields])
        if record.exc_info and record.exc_info[0] is not None:
            line += "\n" + _indented(self.formatException(record.exc_info))
        if record.stack_info:
            line += "\n" + _indented(record.stack_info)
        return line

    def _origin(self, name: str) -> str:
        if name == self._component or name.startswith(self._component + "."):
            return name
        return f"{self._component}.{name}" if name != "root" else self._component


class Limited:
    """Warnings that a peer can cause at will. A period logs each text once, and only a few texts."""

    PERIOD, TEXTS = 10.0, 10

    def __init__(self, logger: logging.Logger, now: Callable[[], float] = time.monotonic) -> None:
        self._logger, self._now = logger, now
        self._until = float("-inf")
        self._logged: set[str] = set()

    def warning(self, text: str) -> None:
        if (now := self._now()) >= self._until:
            self._until, self._logged = now + self.PERIOD, set()
        if text not in self._logged and len(self._logged) < self.TEXTS:
            self._logged.add(text)
            self._logger.warning("%s", text)


def _one_line(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode("ascii") for char in text
    )


def _field(value: object) -> str:
    text = _one_line(str(value))
    if text and " " not in text and '"' not in text:
        return text
    return '"' + text.replace('"', '\\"') + '"'


def _indented(text: str) -> str:
    return "\n".join("    " + line for line in text.splitlines())


def setup(component: str, verbosity: int = 0, stream: TextIO | None = None) -> None:
    """Send all logging of this process to `stream` (stderr). Verbosity 4 shows debug records."""
    handler = logging.StreamHandler(stream if stream is not None else sys.stderr)
    handler.setFormatter(LineFormatter(component))
    root = logging.getLogger()
    for old in list(root.handlers):
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(level_of(verbosity))
    for name in _CHATTY:
        logging.getLogger(name).setLevel(
            logging.DEBUG if verbosity >= 2 * _DEBUG_VERBOSITY else logging.WARNING
        )
    logging.captureWarnings(True)
