"""Probes individual daemons with blocking HTTP and DNS requests from a host's network namespace."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import socket
import ssl
import struct
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from componentbase import wellknown
from deploy.access.host import HOST_ERRORS, ClusterHost
from deploy.system import namespaces

TIMEOUT = 1.0
SHOWN = 160  # how many characters of a response or an error are displayed
_DNS_HEADER = struct.Struct(">6H")  # the id, the flags, and the number of entries in each section
Place = ClusterHost | Path | str  # a host, or the file of a network namespace
Connect = Callable[[], contextlib.AbstractContextManager[socket.socket]]


@dataclass(frozen=True)
class Reply:
    """The result of a request to a daemon: a status code and body, or an error with code 0."""

    code: int = 0
    body: str = ""
    error: Exception | None = None

    @property
    def failed_checks(self) -> str:
        """The response body as one line, without the health checks that passed."""
        return " ".join(line for line in self.body.splitlines() if not line.startswith("[+]"))[:SHOWN]

    @property
    def problem(self) -> str:
        """A short description of the failure, or "" if the status is 200."""
        if self.error is not None:
            return (str(self.error) or type(self.error).__name__).splitlines()[0][:SHOWN]
        return "" if self.code == http.HTTPStatus.OK else f"{self.code} {self.failed_checks}"


def get(
    sock: socket.socket,
    address: str,
    path: str,
    context: ssl.SSLContext | None = None,
    body: bytes | None = None,
) -> tuple[int, bytes]:
    """Send a GET request, or a POST if `body` is given, over an open socket, and close the socket.

    Returns the status code and the body. Raises OSError or http.client.HTTPException.
    """
    if context is not None:
        sock = context.wrap_socket(sock, server_hostname=address)
    connection = http.client.HTTPConnection(address)
    connection.sock = sock
    try:
        connection.request("GET" if body is None else "POST", path, body)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def ask(
    connect: Connect,
    address: str,
    path: str,
    context: ssl.SSLContext | None = None,
    body: bytes | None = None,
) -> Reply:
    """Send one HTTP request over a new connection. Failures are returned in the reply, not raised."""
    try:
        with connect() as sock:
            code, response = get(sock, address, path, context, body)
    except (*HOST_ERRORS, OSError, http.client.HTTPException) as error:
        return Reply(error=error)
    return Reply(code, response.decode(errors="replace"))


def ask_in(
    place: Place,
    address: str,
    port: int,
    path: str,
    context: ssl.SSLContext | None = None,
    timeout: float = TIMEOUT,
) -> Reply:
    """Send a GET request from a host or from inside a network namespace."""
    if isinstance(place, ClusterHost):
        return ask(partial(place.dial, port, timeout, address), address, path, context)
    return ask(partial(namespaces.dial, place, address, port, timeout), address, path, context)


def http_problem(
    place: Place, address: str, port: int, path: str, context: ssl.SSLContext | None = None
) -> str | None:
    """Probe an HTTP endpoint. Returns None on status 200, or else a short description of the problem."""
    problem = ask_in(place, address, port, path, context).problem
    return f"{address}:{port}{path}: {problem}" if problem else None


def etcd_problem(place: Place) -> str | None:
    """Probe the host's etcd member on its metrics port. Returns None if healthy, or else the problem."""
    reply = ask_in(place, "127.0.0.1", wellknown.ETCD_METRICS_PORT, "/health")
    if reply.error is not None:
        return f"127.0.0.1:{wellknown.ETCD_METRICS_PORT}/health: {reply.problem}"
    with contextlib.suppress(ValueError, AttributeError):
        if not reply.problem and str(json.loads(reply.body).get("health")).lower() == "true":
            return None
    return f"/health: {reply.failed_checks}"


def dns_problem(namespace: str | Path, server: str, name: str) -> str | None:
    """Resolve `name` at a DNS server from inside `namespace`.

    Returns None on success, or else the problem.
    """
    # Only the header of the response matters, and importing dnspython would add 30 ms to `status`.
    labels = b"".join(bytes([len(label)]) + label for label in name.rstrip(".").encode().split(b"."))
    query = _DNS_HEADER.pack(os.getpid() & 0xFFFF, 0x0100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"  # A, IN
    with namespaces.socket_in(namespace, socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(0.3)
        try:
            sock.connect((server, 53))
            sock.send(query)
            identity, flags, _, answers, *_ = _DNS_HEADER.unpack_from(sock.recv(1500))
        except struct.error:
            return f"{name} at {server}: the response is too short for a DNS message"
        except OSError as error:
            return f"{name} at {server}: {str(error) or type(error).__name__}"
    if identity.to_bytes(2) != query[:2] or flags & 0x0F or not answers:
        return f"{name} at {server}: code {flags & 0x0F}, {answers} answers"
    return None
