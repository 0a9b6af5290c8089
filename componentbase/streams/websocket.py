"""WebSocket over an upgraded connection, and Kubernetes' protocols on top of it.

The channel protocols carry several byte streams. The first byte of a message is the channel.

- `v5.channel.k8s.io`: a client can close a channel (message 255, then the channel), so standard input can end
  while output goes on (KEP-4006).
- `v4.channel.k8s.io`: the error channel carries a Status.
- `channel.k8s.io`, or no subprotocol: the error channel carries plain text.
- `v4.base64.channel.k8s.io`, `base64.channel.k8s.io`: text messages, a digit for the channel and then Base64.

`SPDY/3.1+portforward.k8s.io` is SPDY in binary messages.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import os
from collections.abc import Mapping, Sequence

from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Ping, Pong, TextMessage
from wsproto.utilities import LocalProtocolError, RemoteProtocolError

from componentbase.streams.session import ByteStream

V5, V4, V4_BASE64 = "v5.channel.k8s.io", "v4.channel.k8s.io", "v4.base64.channel.k8s.io"
V1, V1_BASE64, UNNAMED = "channel.k8s.io", "base64.channel.k8s.io", ""
TUNNEL = "SPDY/3.1+portforward.k8s.io"
STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
MAX_MESSAGE = 8 << 20
MAX_PIECE = 32 << 10  # bytes of a stream in one message, as from Go; some clients take only 64 KiB
CLOSE_TIMEOUT = 5.0  # for the peer to reply to a close message
_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class HandshakeError(Exception):
    """The request is no WebSocket handshake that this server accepts. The message has the reason."""


def accept_key(key: str) -> str:
    """The server's reply to a client's `Sec-WebSocket-Key` (RFC 6455, section 1.3)."""
    return base64.b64encode(hashlib.sha1((key + _GUID).encode(), usedforsecurity=False).digest()).decode()


def handshake(headers: Mapping[str, str], supported: Sequence[str]) -> tuple[bytes, str]:
    """The headers of a 101 response, and the chosen subprotocol: the client's first that is supported.

    `headers` are the request's headers, with names in lower case. If `supported` has "", the client may
    name no subprotocol. Raises `HandshakeError`.
    """
    if headers.get("upgrade", "").lower() != "websocket" or "sec-websocket-key" not in headers:
        raise HandshakeError("not a WebSocket handshake")
    if headers.get("sec-websocket-version") != "13":
        raise HandshakeError("only WebSocket version 13 is supported")
    offered = [name.strip() for name in headers.get("sec-websocket-protocol", "").split(",") if name.strip()]
    chosen = next((name for name in offered or [UNNAMED] if name in supported), None)
    if chosen is None:
        spoken = [name for name in supported if name]
        raise HandshakeError(f"unsupported subprotocols {offered}, this server speaks {spoken}")
    lines = [
        "HTTP/1.1 101 Switching Protocols",
        "Upgrade: websocket",
        "Connection: Upgrade",
        f"Sec-WebSocket-Accept: {accept_key(headers['sec-websocket-key'])}",
        *([f"Sec-WebSocket-Protocol: {chosen}"] if chosen else []),
    ]
    return ("\r\n".join(lines) + "\r\n\r\n").encode(), chosen


def client_headers(protocols: Sequence[str]) -> dict[str, str]:
    """Headers with which a client requests a WebSocket."""
    return {
        "Upgrade": "websocket",
        "Connection": "Upgrade",
        "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
        "Sec-WebSocket-Version": "13",
        **({"Sec-WebSocket-Protocol": ", ".join(protocols)} if protocols else {}),
    }


def pieces(data: bytes) -> list[bytes]:
    """Cut a stream's data into the payloads of messages. No data gives one empty payload."""
    return [data[start : start + MAX_PIECE] for start in range(0, len(data), MAX_PIECE)] or [b""]


class WebSocket:
    """Messages over a byte stream after the handshake. Text messages are returned as UTF-8 bytes."""

    def __init__(self, stream: ByteStream, *, client: bool) -> None:
        self._stream = stream
        self._core = Connection(ConnectionType.CLIENT if client else ConnectionType.SERVER)
        self._writing = asyncio.Lock()
        self._messages: list[bytes] = []
        self._partial = bytearray()
        self._ended = False

    async def receive(self) -> bytes | None:
        """The next message; None when the peer has closed. Raises ConnectionError."""
        while not self._messages and not self._ended:
            data = await self._stream.read()
            try:
                self._core.receive_data(data or None)
                for event in self._core.events():
                    await self._handle(event)
            except RemoteProtocolError as error:
                raise ConnectionResetError(f"WebSocket protocol error: {error}") from error
            if not data:
                self._ended = True
        return self._messages.pop(0) if self._messages else None

    async def _handle(self, event: object) -> None:
        if isinstance(event, BytesMessage | TextMessage):
            part = event.data
            self._partial += part.encode() if isinstance(part, str) else part
            if len(self._partial) > MAX_MESSAGE:
                raise ConnectionResetError(f"WebSocket message of more than {MAX_MESSAGE} bytes")
            if event.message_finished:
                self._messages.append(bytes(self._partial))
                self._partial.clear()
        elif isinstance(event, Ping):
            await self._send(event.response())
        elif isinstance(event, CloseConnection):
            self._ended = True
            if self._core.state is ConnectionState.REMOTE_CLOSING:
                # A peer that has hung up after its close message needs no reply.
                with contextlib.suppress(ConnectionError):
                    await self._send(event.response())

    async def _send(self, *events: BytesMessage | TextMessage | Ping | Pong | CloseConnection) -> None:
        async with self._writing:
            try:
                frames = b"".join(self._core.send(event) for event in events)
            except LocalProtocolError as error:
                raise ConnectionResetError("the WebSocket is closed") from error
            await self._stream.write(frames)

    async def send(self, *messages: bytes | str) -> None:
        """Send messages, binary or text. No other comes between them. Raises ConnectionError."""
        events = [TextMessage(each) if isinstance(each, str) else BytesMessage(each) for each in messages]
        await self._send(*events)

    async def ping(self) -> None:
        """Send a ping, which the peer acknowledges when it reads. Raises ConnectionError."""
        await self._send(Ping())

    async def close(self, code: int = 1000) -> None:
        """Send a close message and close the connection. It may already be closed."""
        try:
            if self._core.state in (ConnectionState.OPEN, ConnectionState.REMOTE_CLOSING):
                await self._send(CloseConnection(code=code))
        except ConnectionError:
            pass
        finally:
            self._stream.close()

    async def finish(self) -> None:
        """Send a close message, and close the connection when the peer has replied.

        Data that still arrives is dropped. Otherwise a peer that is busy sending would not notice the close.
        """
        with contextlib.suppress(ConnectionError, TimeoutError):
            await self._send(CloseConnection(code=1000))
            async with asyncio.timeout(CLOSE_TIMEOUT):
                while await self.receive() is not None:
                    pass
        self._stream.close()


class Tunnel:
    """A `ByteStream` over the binary messages of a WebSocket."""

    def __init__(self, socket: WebSocket) -> None:
        self._socket = socket
        self._stream = socket._stream

    async def read(self) -> bytes:
        while (message := await self._socket.receive()) is not None:
            if message:
                return message
        return b""

    async def write(self, data: bytes) -> None:
        await self._socket.send(*pieces(data))

    def close(self) -> None:
        self._stream.close()


class Channels:
    """Several byte streams in one WebSocket, with one of the channel protocols."""

    def __init__(self, socket: WebSocket, protocol: str) -> None:
        self.socket = socket
        self.v5 = protocol == V5
        self.base64 = protocol in (V4_BASE64, V1_BASE64)

    async def receive(self) -> tuple[int, bytes | None] | None:
        """The next piece as (channel, bytes); None at the end.

        Bytes None means that the peer closed this channel (v5).
        """
        while (message := await self.socket.receive()) is not None:
            if not message:
                continue
            if self.base64:
                return _from_text(message)
            if message[0] == CLOSE and self.v5:
                if len(message) == 2:
                    return message[1], None
                raise ConnectionResetError("malformed close signal")
            return message[0], message[1:]
        return None

    async def send(self, channel: int, payload: bytes) -> None:
        await self.socket.send(*(self._encode(channel, piece) for piece in pieces(payload)))

    def _encode(self, channel: int, piece: bytes) -> bytes | str:
        if self.base64:
            return chr(ord("0") + channel) + base64.b64encode(piece).decode()
        return bytes([channel]) + piece

    async def close_channel(self, channel: int) -> None:
        """Half-close one channel. Only v5 has a message for this; otherwise nothing is sent."""
        if self.v5:
            await self.socket.send(bytes([CLOSE, channel]))


def _from_text(message: bytes) -> tuple[int, bytes]:
    """Channel and bytes of a message in a `base64.` protocol."""
    try:
        return message[0] - ord("0"), base64.b64decode(message[1:], validate=True)
    except ValueError as error:
        raise ConnectionResetError(f"malformed Base64 message: {error}") from error
