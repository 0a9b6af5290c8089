"""Holds the kubelet's port while its serving certificate waits for approval.

Each handshake fails with the alert of the real kubelet, so `kubectl logs` shows the well-known "tls: internal
error". The alert is written by hand, because asyncio closes a failed TLS connection without sending one.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging

from componentbase.listening import server_address
from componentbase.log import Limited

log = logging.getLogger(__name__)

# RFC 8446: a record of the type alert and version 3.3, with two bytes: fatal, internal_error.
INTERNAL_ERROR = bytes([21, 3, 3, 0, 2, 2, 80])
RECORD_HEADER = 5  # bytes; the last two are the length
HELLO_TIMEOUT = 10.0


async def refuse_handshakes(host: str, port: int) -> None:
    """Listen until cancelled. Raises OSError."""
    warnings = Limited(log)

    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            # Closing with unread data would reset the connection before the client has read the alert.
            async with asyncio.timeout(HELLO_TIMEOUT):
                header = await reader.readexactly(RECORD_HEADER)
                await reader.readexactly(int.from_bytes(header[-2:]))
            warnings.warning("TLS handshake error: no serving certificate available for the kubelet")
            writer.write(INTERNAL_ERROR)

    with contextlib.closing(await asyncio.start_server(refuse, **server_address(host, port))):
        await asyncio.Event().wait()
