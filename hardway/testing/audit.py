"""The requests of a test, from the API server's audit log."""

from __future__ import annotations

import hashlib
import json
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

from hardway.testing.faults.rules import QUESTIONS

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
    """Reads what is added to the audit log after its creation."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._start = self._end = log.stat().st_size if log.exists() else 0

    def records(self, containing: bytes = b"") -> Iterator[Record]:
        """The events. `containing` selects lines before they are parsed."""
        try:
            with self._log.open("rb") as file:
                rotated = file.seek(0, 2) < self._start
                self._end = file.seek(0 if rotated else self._start)
                lines = [line for line in file if line.endswith(b"\n")]
        except FileNotFoundError:
            return iter(())
        self._end += sum(map(len, lines))
        # The first line is incomplete if the log was being written when it was measured.
        return (json.loads(line) for line in lines if containing in line and line.startswith(b'{"kind":"Ev'))

    def read_new(self) -> Iterator[Record]:
        """The events that no earlier call has returned."""
        found = self.records()
        self._start = self._end
        return found


def path_of(about: Record, name: str = "") -> str:
    """The API path of the object or the collection in an `objectRef`."""
    root = f"/apis/{about['apiGroup']}" if about.get("apiGroup") else "/api"
    inside = about.get("namespace") and about["resource"] != "namespaces"
    place = f"/namespaces/{about['namespace']}" if inside else ""
    collection = f"{root}/{about['apiVersion']}{place}/{about['resource']}"
    return f"{collection}/{quote(name, safe=':')}" if name else collection


class Trace:
    """The requests that clients send after its creation."""

    def __init__(self, log: Path, namespace: str) -> None:
        self._log, self._namespace = AuditLog(log), namespace

    def _of_clients(self, containing: bytes) -> Iterator[Record]:
        for record in self._log.records(containing):
            if not record.get("userAgent", "").startswith((*DAEMONS, FIXTURE)):
                yield record

    def _records(self, containing: bytes = b"") -> Iterator[Record]:
        """The events that concern this namespace, or no namespace at all."""
        for record in self._of_clients(containing):
            if (record.get("objectRef") or {}).get("namespace", self._namespace) == self._namespace:
                yield record

    def made_outside(self, certificate: Path) -> list[str]:
        """The paths of the objects outside of the namespace that this test has created, newest first.

        Its requests have the administrator's certificate of this process, or an account of the namespace.
        """
        mine = f"X509SHA256={hashlib.sha256(ssl.PEM_cert_to_DER_cert(_first(certificate))).hexdigest()}"
        found: dict[str, None] = {}
        for record in self._of_clients(b'"code":201'):
            about, user = record.get("objectRef") or {}, record["user"]
            ours = mine in user.get("extra", {}).get(CREDENTIAL, ())
            ours = ours or user["username"].startswith(f"system:serviceaccount:{self._namespace}:")
            name = about.get("name") or record.get("responseObject", {}).get("metadata", {}).get("name")
            outside = about.get("namespace") != self._namespace and "subresource" not in about
            stored = about.get("apiGroup") not in QUESTIONS and "dryRun=" not in record["requestURI"]
            if ours and name and outside and stored:
                found[path_of(about, name)] = None
        return [*reversed(found)]

    def latest(self) -> list[str]:
        """The latest different requests, oldest first: status, method, path, client, and how often."""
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


def _first(chain: Path) -> str:
    """The first certificate of a PEM file."""
    text = chain.read_text()
    return text[text.index(ssl.PEM_HEADER) : text.index(ssl.PEM_FOOTER)] + ssl.PEM_FOOTER


def _client(record: Record) -> str:
    return record["userAgent"].partition(" ")[0] or "a client without a name"


def _line(request: tuple[Any, ...], often: int) -> str:
    code, verb, path, client, message = request
    times = f" ({often} times)" if often > 1 else ""
    text = f": {message}" if message else ""
    return f"{code} {verb} {path} by {client}{times}{text}"
