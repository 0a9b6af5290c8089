"""The requests of a test, from the API server's audit log."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

DAEMONS = ("kube-controller-manager", "kube-scheduler", "hollow-kubelet", "kube-apiserver")
"""The user agents of the control plane's own daemons."""
LATEST = 15
Record = dict[str, Any]


class Trace:
    """The requests after its creation that concern this namespace, or no namespace at all."""

    def __init__(self, log: Path, namespace: str) -> None:
        self._log, self._namespace = log, namespace
        self._start = log.stat().st_size if log.exists() else 0

    def _records(self, containing: bytes = b"") -> Iterator[Record]:
        """The audit events of clients. `containing` selects lines before they are parsed."""
        try:
            with self._log.open("rb") as file:
                if file.seek(0, 2) >= self._start:  # otherwise the log was rotated meanwhile
                    file.seek(self._start)
                else:
                    file.seek(0)
                lines = [line for line in file if containing in line and line.endswith(b"\n")]
        except FileNotFoundError:
            return
        for line in lines:
            record = json.loads(line)
            about = (record.get("objectRef") or {}).get("namespace") or self._namespace
            if about == self._namespace and not record["userAgent"].startswith(DAEMONS):
                yield record

    def latest(self) -> list[str]:
        """The latest different requests, oldest first: status, method, path, client, and how often."""
        times: dict[tuple[Any, ...], int] = {}
        for record in self._records():
            if record["stage"] == "ResponseStarted":
                continue
            status = record.get("responseStatus") or {}
            client = _client(record)
            message = status.get("message", "") if status.get("code", 0) >= 400 else ""
            key = (status.get("code", ""), record["verb"], record["requestURI"], client, message)
            times[key] = times.pop(key, 0) + 1
        return [_line(key, often) for key, often in list(times.items())[-LATEST:]]

    def open_watches(self) -> list[str]:
        """The watches of this namespace that nobody has closed: path and client."""
        found: dict[str, str] = {}
        for record in self._records(b'"verb":"watch"'):
            if (record.get("objectRef") or {}).get("namespace") != self._namespace:
                continue
            if record["stage"] == "ResponseStarted":
                path = record["requestURI"].partition("?")[0]
                found[record["auditID"]] = f"{path} by {_client(record)}"
            else:
                found.pop(record["auditID"], None)
        return list(found.values())


def _client(record: Record) -> str:
    return record["userAgent"].partition(" ")[0] or "a client without a name"


def _line(request: tuple[Any, ...], often: int) -> str:
    code, verb, path, client, message = request
    times = f" ({often} times)" if often > 1 else ""
    said = f": {message}" if message else ""
    return f"{code} {verb} {path} by {client}{times}{said}"
