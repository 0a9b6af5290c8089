"""One port for clients with TLS and without. A connection's first byte tells them apart.

asyncio's servers choose TLS before they read. So this one accepts by itself, and peeks at that byte.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from typing import Final

log = logging.getLogger(__name__)

_TLS_HANDSHAKE: Final = b"\x16"  # the type of the first record; no request of HTTP begins with it
_FIRST_BYTE_SECONDS: Final = 20.0
_RETRY_SECONDS: Final = 1.0


async def serve(
    listener: socket.socket, tls: ssl.SSLContext, protocol: Callable[[], asyncio.Protocol]
) -> None:
    """Accept connections on a listening socket until cancelled. Then close it."""
    loop = asyncio.get_running_loop()
    listener.setblocking(False)
    with listener:
        async with asyncio.TaskGroup() as tasks:
            while True:
                try:
                    connection, _ = await loop.sock_accept(listener)
                except OSError as error:  # such as too many open files
                    log.warning("cannot accept a connection: %s", error)
                    await asyncio.sleep(_RETRY_SECONDS)
                else:
                    tasks.create_task(_begin(connection, tls, protocol))


async def _begin(
    connection: socket.socket, tls: ssl.SSLContext, protocol: Callable[[], asyncio.Protocol]
) -> None:
    try:
        with connection:
            wants_tls = await _first_byte(connection) == _TLS_HANDSHAKE
            for_transport = connection.dup()  # which closes it, also after a failed handshake
        loop = asyncio.get_running_loop()
        await loop.connect_accepted_socket(protocol, for_transport, ssl=tls if wants_tls else None)
    except OSError as error:  # also a timeout, and a refused certificate
        log.debug("a client's connection did not begin: %s", error)


async def _first_byte(connection: socket.socket) -> bytes:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(connection, readable.set)
    try:
        async with asyncio.timeout(_FIRST_BYTE_SECONDS):
            await readable.wait()
    finally:
        loop.remove_reader(connection)
    return connection.recv(1, socket.MSG_PEEK)
