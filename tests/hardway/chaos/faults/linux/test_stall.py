"""A stalled connection brings no data, while the kernel takes it for healthy and others work."""

from __future__ import annotations

import subprocess
import sys

import pytest

from hardway.chaos.faults.linux import stall
from hardway.chaos.faults.linux.stall import Connection
from tests.hardway.chaos.faults.linux.conftest import Host

# Two connections on the loopback. The kernel gives one up if its data is unacknowledged for a second.
TWO_CONNECTIONS = """
import select, socket
server = socket.create_server(("127.0.0.1", 6443))
pairs = [(socket.create_connection(("127.0.0.1", 6443)), server.accept()[0]) for _ in range(2)]
pairs[0][0].setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000)
pairs[1][0].setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
input("open\\n")
for client, accepted in pairs:
    client.send(b"a")
    accepted.send(accepted.recv(1))
input(f"{[bool(select.select([client], [], [], 2)[0]) for client, _ in pairs]}\\n")
pairs[0][0].settimeout(30)
print(pairs[0][0].recv(1))
"""


@pytest.mark.slow
@pytest.mark.needs("root", "nft", "ss")
def test_one_of_two_connections_stalls_and_goes_on_afterwards(hosts: tuple[Host, Host]) -> None:
    host = hosts[0]
    host.run("ip", "link", "set", "lo", "up")
    argv = ["nsenter", f"--net={host.network}", sys.executable, "-uSc", TWO_CONNECTIONS]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        assert process.stdout.readline() == b"open\n"
        clients = [one for one in stall.connections(host.network) if one.peer_port == 6443]
        with stall.stalled(host.network, lambda: stall.choose(clients, "watches"), "stalled"):
            process.stdin.write(b"\n")
            assert process.stdout.readline() == b"[False, True]\n"
        assert process.communicate(b"\n")[0] == b"b'a'\n"
    assert host.run("nft", "list", "ruleset").stdout == ""


@pytest.mark.parametrize(("which", "ports"), [("watches", [2]), ("requests", [3]), ("all", [1, 2, 3])])
def test_the_choice_of_a_connection(which: str, ports: list[int]) -> None:
    candidates = [
        Connection(1, 6443, 0, has_keepalive=True, idle=9000, received=10**6),
        Connection(2, 6443, 0, has_keepalive=False, idle=5, received=100),
        Connection(3, 6443, 0, has_keepalive=True, idle=800, received=100),
    ]
    assert [one.port for one in stall.choose(candidates, which)] == ports
    assert stall.choose(candidates[:1], which) == candidates[:1]
