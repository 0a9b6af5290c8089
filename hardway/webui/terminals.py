"""Relays a terminal's WebSocket, and ends its command when the browser leaves.

Kubernetes cannot signal a command of `exec`, and leaves one with a terminal running when its client
disconnects. So the relay types the keys that end it. The page cannot do that when its tab is being closed.
"""

from __future__ import annotations

import asyncio
import contextlib

from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import BytesMessage, CloseConnection
from wsproto.frame_protocol import CloseReason

from componentbase.http.stream import RawStream
from componentbase.streams.websocket import STDIN
from componentbase.tasks import until_one_returns

INTERRUPT, QUIT, END_OF_FILE = b"\x03", b"\x1c", b"\x04"  # Ctrl-C, Ctrl-\ and Ctrl-D
# Each signal also erases the line that the user has begun, so that the end of the file cannot submit it.
LAST_KEYS = (INTERRUPT, END_OF_FILE) * 10 + (QUIT, END_OF_FILE, INTERRUPT, END_OF_FILE) * 5
KEY_INTERVAL = 0.25


async def join(browser: RawStream, api: RawStream) -> None:
    """Relay both directions until the API server closes the connection, or the last keys have been typed."""
    incoming, outgoing = Connection(ConnectionType.SERVER), Connection(ConnectionType.CLIENT)

    async def forward_input() -> None:
        while data := await browser.read():
            incoming.receive_data(data)
            for event in incoming.events():
                # The browser uses the normal code only to confirm that the command has ended.
                if isinstance(event, CloseConnection) and event.code != CloseReason.NORMAL_CLOSURE:
                    return
                await api.write(outgoing.send(event))

    async def up() -> None:
        with contextlib.suppress(OSError):
            await forward_input()
        browser.close()
        for key in LAST_KEYS if outgoing.state is ConnectionState.OPEN else ():
            await api.write(outgoing.send(BytesMessage(bytes([STDIN]) + key)))
            await asyncio.sleep(KEY_INTERVAL)

    async def down() -> None:
        while data := await api.read():
            with contextlib.suppress(OSError):  # a command whose output nobody reads could not exit
                await browser.write(data)

    await until_one_returns(up(), down())
