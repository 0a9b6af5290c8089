"""Reads the API server's audit log to find the requests that a test has made."""

from __future__ import annotations

import hashlib
import json
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

from hardway.testing.faults.rules import REVIEW_GROUPS

DAEMONS = (
    "kube-controller-manager",
    "kube-scheduler",
    "hollow-kubelet",
    "kube-apiserver",
    "simulated-controllers",
)
"""The user agents of the control plane's own daemons."""
FIXTURE = "hardway-fixture"
"""The user agent of the fixture's own requests."""
CREDENTIAL = "authentication.kubernetes.io/credential-id"
LATEST = 15
Record = dict[str, Any]


class AuditLog:
    """Reads the events that are appended to an audit log after this object was created."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._start = self._end = log.stat().st_size if log.exists() else 0

    def records(self, containing: bytes = b"") -> Iterator[Record]:
        """Return the audit events. Only the lines that include the bytes `containing` are parsed."""
        try:
            with self._log.open("rb") as file:
                rotated = file.seek(0, 2) < self._start
                self._end = file.seek(0 if rotated else self._start)
                lines = [line for line in file if line.endswith(b"\n")]
        except FileNotFoundError:
            return iter(())
        self._end += sum(map(len, lines))
        # The first line is incomplete if an event was being written when the log's size was recorded.
        return (json.loads(line) for line in lines if containing in line and line.startswith(b'{"kind":"Ev'))

    def read_new(self) -> Iterator[Record]:
        """Return the audit events that were added since the previous call."""
        found = self.records()
        self._start = self._end
        return found


def path_of(about: Record, name: str = "") -> str:
    """Return the API path of the collection in an event's `objectRef`, or of the object `name` in it."""
    root = f"/apis/{about['apiGroup']}" if about.get("apiGroup") else "/api"
    inside = about.get("namespace") and about["resource"] != "namespaces"
    place = f"/namespaces/{about['namespace']}" if inside else ""
    collection = f"{root}/{about['apiVersion']}{place}/{about['resource']}"
    return f"{collection}/{quote(name, safe=':')}" if name else collection


class Trace:
    """The API requests that a test's clients have sent since this object was created, from the audit log."""

    def __init__(self, log: Path, namespace: str) -> None:
        self._log, self._namespace = AuditLog(log), namespace

    def _client_records(self, containing: bytes) -> Iterator[Record]:
        for record in self._log.records(containing):
            if not record.get("userAgent", "").startswith((*DAEMONS, FIXTURE)):
                yield record

    def _records(self, containing: bytes = b"") -> Iterator[Record]:
        """Yield the audit events of client requests that are for the test's namespace or cluster-scoped."""
        for record in self._client_records(containing):
            if (record.get("objectRef") or {}).get("namespace", self._namespace) == self._namespace:
                yield record

    def made_outside(self, certificate: Path) -> list[str]:
        """Return the API paths of the objects that this test created outside its namespace, newest first.

        A request belongs to the test if it used this process's admin certificate or a ServiceAccount in the
        namespace.
        """
        mine = f"X509SHA256={hashlib.sha256(ssl.PEM_cert_to_DER_cert(_first(certificate))).hexdigest()}"
        found: dict[str, None] = {}
        for record in self._client_records(b'"code":201'):
            about, user = record.get("objectRef") or {}, record["user"]
            ours = mine in user.get("extra", {}).get(CREDENTIAL, ())
            ours = ours or user["username"].startswith(f"system:serviceaccount:{self._namespace}:")
            name = about.get("name") or record.get("responseObject", {}).get("metadata", {}).get("name")
            outside = about.get("namespace") != self._namespace and "subresource" not in about
            stored = about.get("apiGroup") not in REVIEW_GROUPS and "dryRun=" not in record["requestURI"]
            if ours and name and outside and stored:
                found[path_of(about, name)] = None
        return [*reversed(found)]

    def latest(self) -> list[str]:
        """Return a line for each recent distinct request, oldest first.

        Each line shows the status, verb, path, client and number of repetitions.
        """
        times: dict[tuple[Any, ...], int] = {}
        for record in self._records():
            status = record.get("responseStatus") or {}
            is_discovery = "objectRef" not in record and status.get("code", 0) < 400
            if record["stage"] == "ResponseStarted" or is_discovery:
                continue
            client = _client(record)
            message = status.get("message", "") if status.get("code", 0) >= 400 else ""
            key = (status.get("code", ""), record["verb"], record["requestURI"], client, message)
            times[key] = times.pop(key, 0) + 1
        return [_line(key, often) for key, often in list(times.items())[-LATEST:]]

    def open_watches(self) -> list[str]:
        """Return the path and client of each watch that is still open in this namespace."""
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


def _first(chain: Path) -> str:
    """Return the first certificate in a PEM file."""
    text = chain.read_text()
    return text[text.index(ssl.PEM_HEADER) : text.index(ssl.PEM_FOOTER)] + ssl.PEM_FOOTER


def _client(record: Record) -> str:
    return record["userAgent"].partition(" ")[0] or "an unnamed client"


def _line(request: tuple[Any, ...], often: int) -> str:
    code, verb, path, client, message = request
    times = f" ({often} times)" if often > 1 else ""
    text = f": {message}" if message else ""
    return f"{code} {verb} {path} by {client}{times}{text}"
