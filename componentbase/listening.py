"""Binds the sockets of servers as Go's `net.Listen` does.

A wildcard address, `0.0.0.0` or `::`, takes clients of both families on one socket of IPv6. On a kernel
without IPv6, it takes those of IPv4.
"""

from __future__ import annotations

import errno
import socket
from typing import Any

WILDCARDS = ("", "0.0.0.0", "::")
BACKLOG = 2048
MAPPED = "::ffff:"
"""A socket of IPv6 reports an address of IPv4 with this prefix (RFC 4291 2.5.5.2)."""
NO_SUCH_ADDRESS = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)


def listen(host: str, port: int) -> socket.socket:
    """A listening TCP socket. Raises OSError that names the address."""
    sock = None
    try:
        sock = bind(host, port)
        sock.listen(BACKLOG)
    except OSError as error:
        if sock is not None:
            sock.close()
        raise OSError(error.errno, f"cannot listen on {host}:{port}: {error.strerror}") from error
    return sock


def bind(host: str, port: int, kind: int = socket.SOCK_STREAM) -> socket.socket:
    """A bound socket that does not block. A host name stands for its address of IPv4. Raises OSError."""
    if host not in WILDCARDS:
        return _bind(socket.AF_INET6 if ":" in host else socket.AF_INET, kind, _with_scope(host, port))
    try:
        return _bind(socket.AF_INET6, kind, ("::", port))
    except OSError as error:
        if error.errno not in NO_SUCH_ADDRESS:
            raise
    return _bind(socket.AF_INET, kind, ("0.0.0.0", port))


def _with_scope(host: str, port: int) -> tuple[Any, ...]:
    """`bind` ignores the interface in a link-local address such as `fe80::1%eth0`. It needs its number."""
    address, _, interface = host.partition("%")
    return (address, port, 0, socket.if_nametoindex(interface)) if interface else (host, port)


def _bind(family: int, kind: int, address: tuple[Any, ...]) -> socket.socket:
    sock = socket.socket(family, kind)
    try:
        if kind == socket.SOCK_STREAM:  # with UDP, the option would let two servers share the port
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        sock.setblocking(False)
        sock.bind(address)
    except OSError:
        sock.close()
        raise
    return sock


def server_address(host: str, port: int) -> dict[str, Any]:
    """The arguments for asyncio's `create_server` or `start_server`. Raises OSError.

    asyncio itself would bind a wildcard to one family.
    """
    return {"sock": listen(host, port)} if host in WILDCARDS else {"host": host, "port": port}


def host_and_port(address: tuple[Any, ...]) -> tuple[str, int]:
    """One end of a connection. An address of IPv4 is written as such, whatever the socket's family is."""
    host = str(address[0])
    return host.removeprefix(MAPPED) if "." in host else host, int(address[1])
