"""How the kubelet asks its node's policy agent whether a new pod's containers may start.

A NetworkPolicy must hold from a pod's first packet. A network plugin can wait for its rules inside the CNI
call. Our rules come from kube-proxy, so the kubelet waits for it, after the sandbox has its address:

    kubelet:  {"namespace": "shop", "name": "web", "ip": "10.200.0.7", "labels": {"app": "web"}}
    agent:    ready

The socket is an abstract one, so it belongs to the node's network namespace, and ends with its process. If
nobody listens, there is nothing to wait for. Each side talks only to a process of its own user.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

import orjson

TIMEOUT = 30.0  # seconds for one question
READY = b"ready\n"
MAX_QUESTION = 4 << 20  # bytes; more than any object in etcd
BACKLOG = 1024
_LONGEST_ADDRESS = 107  # unix(7)
_CREDENTIALS = struct.Struct("iII")  # process, user, group


class NewPod(NamedTuple):
    """A pod whose sandbox exists. The agent may not have seen it in the API yet."""

    namespace: str
    name: str
    ip: str
    labels: Mapping[str, str]


async def ask(node: str, pod: NewPod) -> None:
    """Return when the pod's containers may start. Raises OSError, also after TIMEOUT."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as sock:
        try:
            sock.connect(_address(node))  # it never waits
        except ConnectionRefusedError:
            return
        if not _is_own_user(sock):
            return
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(TIMEOUT):
                await loop.sock_sendall(sock, orjson.dumps(pod._asdict()) + b"\n")
                answer = await loop.sock_recv(sock, len(READY))
        except TimeoutError:
            raise TimeoutError(f"no answer within {TIMEOUT:g}s") from None
    if answer != READY:
        raise ConnectionResetError("the connection was closed without an answer")


def listen(node: str) -> socket.socket:
    """The agent's socket. Raises OSError."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        sock.bind(_address(node))
        sock.listen(BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock


async def answer(connection: socket.socket, wait: Callable[[NewPod], Awaitable[None]]) -> None:
    """Answer the question on one connection when `wait` returns, and close it."""
    with connection, contextlib.suppress(OSError, ValueError, TypeError):
        if not _is_own_user(connection):
            return
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(TIMEOUT):
            question = b""
            while not question.endswith(b"\n"):
                piece = await loop.sock_recv(connection, 1 << 16)
                if not piece or len(question) > MAX_QUESTION:
                    return
                question += piece
            await wait(NewPod(**orjson.loads(question)))
            await loop.sock_sendall(connection, READY)


def _address(node: str) -> str:
    return f"\0hardway-policy/{node}"[:_LONGEST_ADDRESS]


def _is_own_user(sock: socket.socket) -> bool:
    """An abstract socket has no permissions. So any user of the node could use it, or take its name."""
    _, user, _ = _CREDENTIALS.unpack(
        sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    )
    return bool(user == os.geteuid())
