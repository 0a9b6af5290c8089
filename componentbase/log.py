"""Logging: one line per record on stderr, with the fields after the message.

    2026-01-02T03:04:05.678Z INFO kubeproxy.sync rules programmed services=12 seconds=0.031

Pass fields as `extra={"services": 12}`. A traceback follows its record in indented lines. All text is
escaped and cut, so a user's text can begin no line and no field. `--logging-format=json` writes JSON instead.

The levels are those of klog. `log.info` is V(0), and `log.debug` is V(4). The others have a constant:

    log.log(V2, "Successfully bound pod to node", extra={"pod": kobj(pod), "node": node_name})
"""

from __future__ import annotations

import json
import logging
import math
import sys
import time
from collections.abc import Callable, Mapping
from typing import Any, TextIO

_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "color_message", "taskName"}
# These libraries log every request at INFO. Below that they log headers, which may hold tokens.
_CHATTY = ("httpx", "httpcore", "asyncio", "uvicorn.access", "hpack")
_DEBUG_VERBOSITY = 4
FORMATS = ("text", "json")  # the values of --logging-format
MAX_TEXT = 16_384  # characters of a message, a field or a traceback


def level_of(verbosity: int) -> int:
    """The level of Python's logging for a verbosity of klog."""
    if verbosity < _DEBUG_VERBOSITY:
        return logging.INFO - max(verbosity, 0)
    # Level 0 would mean "not set".
    return max(logging.DEBUG - (verbosity - _DEBUG_VERBOSITY), 1)


def _verbosity_of(level: int) -> int:
    if level > logging.DEBUG:
        return max(logging.INFO - level, 0)
    return _DEBUG_VERBOSITY + logging.DEBUG - level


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
        prefix = f"{_timestamp(record)} {_level_name(record)} {self._origin(record.name)} "
        fields = [f"{key}={_quoted(value)}" for key, value in _fields(record).items()]
        line = " ".join([prefix + one_line(_cut(record.getMessage())), *fields])
        if record.exc_info and record.exc_info[0] is not None:
            line += "\n" + _indented(self.formatException(record.exc_info))
        if record.stack_info:
            line += "\n" + _indented(record.stack_info)
        return line

    def _origin(self, name: str) -> str:
        if name == self._component or name.startswith(self._component + "."):
            return name
        return f"{self._component}.{name}" if name != "root" else self._component


class JsonFormatter(logging.Formatter):
    """One object per line, with the keys of Kubernetes (upstream: component-base/logs/json)."""

    def format(self, record: logging.LogRecord) -> str:
        entry = self.time_and_level(record)
        folder_and_file = "/".join(record.pathname.split("/")[-2:])
        entry["caller"] = f"{folder_and_file}:{record.lineno}"
        entry["msg"] = _cut(record.getMessage())
        for key, value in _fields(record).items():
            entry.setdefault(key, _json_value(value))
        if record.exc_info and record.exc_info[0] is not None:
            entry["stacktrace"] = _cut(self.formatException(record.exc_info))
        # Unlike orjson, `json` takes any text and any integer, and escapes all that is not ASCII.
        return json.dumps(entry, separators=(",", ":"))

    def time_and_level(self, record: logging.LogRecord) -> dict[str, object]:
        """The time is in milliseconds. An error is the record that has no verbosity."""
        entry: dict[str, object] = {"ts": round(record.created * 1000, 3)}
        if record.levelno < logging.ERROR:
            entry["v"] = _verbosity_of(record.levelno)
        return entry


class EtcdFormatter(JsonFormatter):
    """The JSON of etcd, which names its levels and spells out the time."""

    def time_and_level(self, record: logging.LogRecord) -> dict[str, object]:
        level = "warn" if record.levelno == logging.WARNING else _level_name(record).lower()
        return {"level": level, "ts": _timestamp(record)}


class Limited:
    """Warnings that a peer can cause at will. A period logs each text once, and only a few texts."""

    PERIOD, TEXTS = 10.0, 10

    def __init__(self, logger: logging.Logger, now: Callable[[], float] | None = None) -> None:
        self._logger, self._now = logger, now
        self._until = float("-inf")
        self._logged: set[str] = set()

    def warning(self, text: str, **fields: object) -> None:
        self._log(logging.WARNING, text, fields)

    def error(self, text: str, **fields: object) -> None:
        self._log(logging.ERROR, text, fields)

    def _log(self, level: int, text: str, fields: Mapping[str, object]) -> None:
        if (now := (self._now or time.monotonic)()) >= self._until:
            self._until, self._logged = now + self.PERIOD, set()
        line = " ".join([text, *map(str, fields.values())])
        if line not in self._logged and len(self._logged) < self.TEXTS:
            self._logged.add(line)
            self._logger.log(level, "%s", text, extra=fields, stacklevel=3)


class Lasting(Limited):
    """Problems that last, such as an unreachable server. Report one each time you find it, with its address.

    It is logged at once, and again in every period for as long as it is reported. So the end of a log always
    names the cause, and a fast retry loop does not flood it.
    """

    TEXTS = 100


def one_line(text: str) -> str:
    """The text with escapes for line breaks, and for all that a terminal would not simply print."""
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode("ascii") for char in text
    )


def _cut(text: str) -> str:
    if len(text) <= MAX_TEXT:
        return text
    half = MAX_TEXT // 2  # an error often has its cause at the end
    return f"{text[:half]}[{len(text) - MAX_TEXT} characters left out]{text[-half:]}"


def _fields(record: logging.LogRecord) -> dict[str, object]:
    return {key: value for key, value in vars(record).items() if key not in _STANDARD}


def _quoted(value: object) -> str:
    """A field's value, in quotes unless it is one plain word."""
    text = _cut(str(value))
    if text and text.isprintable() and " " not in text and '"' not in text:
        return text
    # Backslashes go first. Else one at the end of the text would escape the closing quote.
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{one_line(escaped)}"'


def _json_value(value: object) -> object:
    if value is None or isinstance(value, int):
        return value
    if isinstance(value, float) and math.isfinite(value):
        return value
    if isinstance(value, list | tuple) and len(str(value)) <= MAX_TEXT:
        return [_json_value(item) for item in value]
    return _cut(str(value))


def _indented(text: str) -> str:
    return "\n".join("    " + one_line(line) for line in _cut(text).splitlines())


def _timestamp(record: logging.LogRecord) -> str:
    seconds = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
    return f"{seconds}.{int(record.msecs):03d}Z"


def setup(component: str, verbosity: int = 0, stream: TextIO | None = None, *, format: str = "text") -> None:
    """Send all logging of this process to `stream` (stderr), as "text", "json" or "etcd-json"."""
    formatters = {"text": LineFormatter(component), "json": JsonFormatter(), "etcd-json": EtcdFormatter()}
    handler = logging.StreamHandler(stream if stream is not None else sys.stderr)
    handler.setFormatter(formatters[format])
    root = logging.getLogger()
    for old in list(root.handlers):
        root.removeHandler(old)
    root.addHandler(handler)
    set_verbosity(verbosity)
    logging.captureWarnings(True)


def set_verbosity(verbosity: int) -> None:
    """Show the records up to V(`verbosity`), from now on."""
    logging.getLogger().setLevel(level_of(verbosity))
    for name in _CHATTY:
        logging.getLogger(name).setLevel(logging.WARNING)
