"""A guarded port lets in its owner's programs, and no web page, other account or pod."""

from __future__ import annotations

import os
import socket
import subprocess
import sys

import pytest

from componentbase import portguard
from componentbase.portguard import FOREIGN_HOST, FOREIGN_PAGE, NOT_THE_OWNER
from tests.support import guards

# A program that has the name of the cluster's network stack, connects, and waits.
STACK = """
import socket, sys
with open("/proc/self/comm", "w") as file:
    file.write("slirp4netns")
held = socket.create_connection(("127.0.0.1", int(sys.argv[1])))
sys.stdin.read()
"""


@pytest.mark.parametrize(
    ("headers", "refusal"),
    [
        *(({"host": host}, "") for host in ("127.0.0.1:1", "LOCALHOST", "[::1]:2", "[::1]", "a.localhost:3")),
        *(
            ({"host": host}, FOREIGN_HOST)
            for host in ("", "a.example:1", "localhost.example", "10.0.0.1:1", "[")
        ),
        ({"host": "localhost:1", "origin": "http://localhost:1", "sec-fetch-site": "same-origin"}, ""),
        ({"host": "localhost:1", "sec-fetch-site": "none"}, ""),
        ({"host": "localhost:1", "origin": "http://localhost:2"}, FOREIGN_PAGE),
        ({"host": "localhost:1", "origin": "null"}, FOREIGN_PAGE),
        ({"host": "localhost:1", "sec-fetch-site": "same-site"}, FOREIGN_PAGE),
    ],
)
def test_host_and_origin(headers: dict[str, str], refusal: str) -> None:
    assert portguard.of_request(lambda name: headers.get(name, "")) == refusal


def test_the_account() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as near,
    ):
        ends = near.getsockname(), server.getsockname()
        assert guards.of().of_connection(*ends) == ""
        assert guards.of(os.geteuid() + 1).of_connection(*ends) == NOT_THE_OWNER
        assert guards.of().of_connection(None, None) == NOT_THE_OWNER


def test_the_egress_of_a_cluster_is_not_its_owner() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        here = server.getsockname()
        with subprocess.Popen([sys.executable, "-c", STACK, str(here[1])], stdin=subprocess.PIPE):
            accepted, pod = server.accept()
            with accepted, socket.create_connection(here) as own:
                assert guards.of().of_connection(pod, here) == NOT_THE_OWNER
                assert guards.of().of_connection(own.getsockname(), here) == ""
