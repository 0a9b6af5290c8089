"""Watches and logs over a WebSocket, for clients that cannot read a response in parts.

An event of a watch is one text message (binary in protobuf), whatever the subprotocol. A log begins with an
empty message; then come its bytes, in the subprotocol `base64.binary.k8s.io` as Base64 text.
"""

from __future__ import annotations

import base64
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

from apimachinery import errors
from apiserver.request.message import AnyResponse, Request, Stream, Taken
from apiserver.request.protobuf import WATCH_MEDIA_TYPE
from componentbase.tasks import until_one_returns

if TYPE_CHECKING:
    from componentbase.streams.websocket import WebSocket

BINARY, BASE64 = "binary.k8s.io", "base64.binary.k8s.io"
PROTOCOLS = (BINARY, BASE64, "")
LENGTH = 4  # bytes before each event in protobuf
BEARER = "base64url.bearer.authorization.k8s.io."

Messages = AsyncIterator[str | bytes]


class Upgrade:
    """The WebSocket that a request opens."""

    def __init__(self, request: Request, head: bytes, protocol: str) -> None:
        self._request, self._head, self._protocol = request, head, protocol

    async def watch(self, response: Stream) -> AnyResponse:
        split = _binary_events if response.content_type == WATCH_MEDIA_TYPE else _text_events
        return await self._send(response, split)

    async def log(self, response: Stream) -> AnyResponse:
        return await self._send(response, _base64_pieces if self._protocol == BASE64 else _pieces)

    async def _send(self, response: Stream, split: Callable[[AsyncIterator[bytes]], Messages]) -> AnyResponse:
        """Send the response to its end, or until the client has gone."""
        from componentbase.streams.websocket import WebSocket

        try:
            take = self._request.extensions["hardway.upgrade"]
            socket = WebSocket(await take(self._head), client=False)
            try:
                await _send_all(socket, split(response.chunks))
            finally:
                await socket.close()
        finally:
            aclose = getattr(response.chunks, "aclose", None)
            if aclose is not None:
                await aclose()
        return Taken()


async def _send_all(socket: WebSocket, messages: Messages) -> None:
    async def until_gone() -> None:
        while await socket.receive() is not None:
            pass

    async def send() -> None:
        async for message in messages:
            await socket.send(message)

    with contextlib.suppress(OSError):  # also inside an exception group
        await until_one_returns(send(), until_gone())


def wanted(request: Request) -> Upgrade | None:
    """The WebSocket that the request opens, or None.

    Raises 400 for a handshake or a subprotocol that is not supported.
    """
    if (
        request.headers.get("upgrade", "").lower() != "websocket"
        or "hardway.upgrade" not in request.extensions
    ):
        return None
    from componentbase.streams.websocket import HandshakeError, handshake  # many servers never need it

    try:
        return Upgrade(request, *handshake(request.headers, PROTOCOLS))
    except HandshakeError as error:
        raise errors.bad_request(str(error)) from error


def take_token(headers: dict[str, str]) -> None:
    """Move a bearer token from the subprotocols to the header `authorization`, which browsers cannot set.

    Raises 401 for a malformed token, for several tokens, and if the client offers no other subprotocol.
    """
    if headers.get("upgrade", "").lower() != "websocket":
        return
    offered = [name.strip() for name in headers.get("sec-websocket-protocol", "").split(",")]
    tokens = [name.removeprefix(BEARER) for name in offered if name.startswith(BEARER)]
    others = [name for name in offered if name and not name.startswith(BEARER)]
    if not tokens:
        return
    if len(tokens) > 1 or not others:
        raise errors.unauthorized()
    try:
        padded = tokens[0] + "=" * (-len(tokens[0]) % 4)
        token = base64.b64decode(padded, altchars=b"-_", validate=True).decode()
    except ValueError:
        raise errors.unauthorized() from None
    headers["sec-websocket-protocol"] = ", ".join(others)
    headers.setdefault("authorization", f"Bearer {token}")


async def _text_events(chunks: AsyncIterator[bytes]) -> Messages:
    async for chunk in chunks:
        for line in chunk.splitlines(keepends=True):
            yield line.decode()


async def _binary_events(chunks: AsyncIterator[bytes]) -> Messages:
    async for chunk in chunks:
        start = 0
        while start < len(chunk):
            end = start + LENGTH + int.from_bytes(chunk[start : start + LENGTH])
            yield chunk[start + LENGTH : end]
            start = end


async def _pieces(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    from componentbase.streams.websocket import pieces

    yield b""
    async for chunk in chunks:
        for piece in pieces(chunk):
            yield piece


async def _base64_pieces(chunks: AsyncIterator[bytes]) -> Messages:
    async for piece in _pieces(chunks):
        yield base64.b64encode(piece).decode()
