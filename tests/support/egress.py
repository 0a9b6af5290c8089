"""Keeps tests off the machine's network.

A test's topology has private addresses, such as 10.0.0.30. Outside of a network namespace that the test has
made, such an address may belong to a real machine.

This covers Python's sockets in the process of the tests. It sees neither uvloop nor other programs.
"""

from __future__ import annotations

import errno
import functools
import ipaddress
import socket
from collections.abc import Callable
from typing import Any

import pytest

SO_NETNS_COOKIE = 71  # a number for the socket's network namespace; Linux has it since 5.14


def _namespace_of(sock: socket.socket) -> bytes:
    return sock.getsockopt(socket.SOL_SOCKET, SO_NETNS_COOKIE, 8)


def _machine_namespace() -> bytes | None:
    """None if this kernel cannot tell the machine's network from a test's."""
    with socket.socket() as probe:
        try:
            return _namespace_of(probe)
        except OSError:
            return None


def warning() -> str:
    """A line for the end of a run in which the guard was off, or ""."""
    if _machine_namespace() is None:
        return "warning: the tests were not kept off the machine's network. That needs Linux 5.14"
    return ""


def is_loopback(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host.removeprefix("::ffff:"))
    except ValueError:
        return host in ("", "localhost")
    return address.is_loopback or address.is_unspecified


def watch(patch: pytest.MonkeyPatch, found: list[str]) -> None:
    """From now on, a packet for the machine's network is refused, and adds its address to `found`."""
    machine = _machine_namespace()
    if machine is None:
        return

    def guarded(original: Callable[..., Any], kind: socket.SocketKind) -> Callable[..., Any]:
        @functools.wraps(original)
        def call(sock: socket.socket, *arguments: Any) -> Any:
            if sock.family in (socket.AF_INET, socket.AF_INET6) and sock.type == kind:
                host, port = arguments[-1][:2]
                if not is_loopback(host) and _namespace_of(sock) == machine:
                    found.append(f"{host}:{port}")
                    raise OSError(errno.ENETUNREACH, "tests may not use the machine's network")
            return original(sock, *arguments)

        return call

    # A datagram socket connects without a packet. Daemons do that to find their own address.
    calls = {"connect": socket.SOCK_STREAM, "connect_ex": socket.SOCK_STREAM, "sendto": socket.SOCK_DGRAM}
    for name, kind in calls.items():
        patch.setattr(socket.socket, name, guarded(getattr(socket.socket, name), kind))
