"""Health probes with small local servers: responses that count, and responses that do not."""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Callable

import pytest

from deploy.access import probes
from tests.support.ports import free_port

pytestmark = [pytest.mark.needs("root")]
RECORD = b"\xc0\x0c" + struct.pack(">HHIH4B", 1, 1, 30, 4, 10, 32, 0, 1)
HERE = "/proc/self/ns/net"


@pytest.mark.parametrize(
    ("respond", "lacking"),
    [
        (lambda query: query[:2] + struct.pack(">HHHHH", 0x8400, 1, 1, 0, 0) + query[12:] + RECORD, None),
        (
            lambda query: query[:2] + struct.pack(">HHHHH", 0x8403, 1, 0, 0, 0) + query[12:],
            "code 3, 0 answers",
        ),
        (lambda query: b"\0", "x.y at 127.0.0.1: the response is too short for a DNS message"),
    ],
    ids=["address", "no such name", "garbage"],
)
def test_dns(respond: Callable[[bytes], bytes], lacking: str | None, monkeypatch: pytest.MonkeyPatch) -> None:
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 0))
    server.settimeout(5)
    port = server.getsockname()[1]
    connect = socket.socket.connect

    class Redirected(socket.socket):
        def connect(self, address: tuple[str, int]) -> None:  # type: ignore[override]
            connect(self, (address[0], port))

    monkeypatch.setattr(probes.socket, "socket", Redirected)  # type: ignore[attr-defined]

    def serve() -> None:
        query, client = server.recvfrom(1500)
        server.sendto(respond(query), client)

    thread = threading.Thread(target=serve)
    thread.start()
    found = probes.dns_problem(HERE, "127.0.0.1", "x.y")
    thread.join()
    server.close()
    assert found is None if lacking is None else lacking in (found or "")


def test_a_closed_port_is_named() -> None:
    port = free_port()
    found = probes.http_problem(HERE, "127.0.0.1", port, "/readyz")
    assert found == f"127.0.0.1:{port}/readyz: [Errno 111] Connection refused"


def test_a_failure_without_a_text_is_named() -> None:
    assert probes.Reply(error=TimeoutError()).problem == "TimeoutError"
