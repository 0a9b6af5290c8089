"""Compresses large responses by Kubernetes' rule: gzip at level 1, above 128 KiB, if accepted.

Logs, proxied connections and most watches are left alone, because their clients wait for each piece.

A watch that replaces a list is compressed whatever its size (the gate WatchListCompression). Each chunk
is a whole gzip member, as upstream. So an idle watch holds no compressor, and watchers can share a chunk.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, cast

from isal import isal_zlib

from apiserver.flowcontrol.flow import is_long_running
from apiserver.request.message import STATE, App, Message, Receive, Request, Scope, Send, Stream
from apiserver.request.options import ListOptions
from componentbase import features
from componentbase.http.server import Push
from componentbase.pacing import paced

THRESHOLD: Final = 128 << 10  # bytes
_PIECE: Final = 256 << 10  # bytes that are compressed at once
_GZIP: Final = 16 + isal_zlib.MAX_WBITS


@dataclass(slots=True)
class Compress:
    """The step of the chain."""

    app: App

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request: Request = scope[STATE]
        if _accepts_gzip(request) and request.method != "HEAD" and not is_long_running(request.info):
            send = _ResponseWriter(request, send).send
        await self.app(scope, receive, send)


class _ResponseWriter:
    """One response. If its length is not announced, it is held back until it is complete or large."""

    def __init__(self, request: Request, send: Send) -> None:
        self._request = request
        self._send = send
        self._start: Message | None = None
        self._held = b""
        self._packer: isal_zlib.Compress | None = None

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start" and _may_be_compressed(message):
            self._start = message
        elif self._start is not None:
            await self._begin(
                self._start, self._held + message.get("body", b""), message.get("more_body", False)
            )
        elif self._packer is not None:
            await self._pack(self._packer, message.get("body", b""), message.get("more_body", False))
        else:
            await self._send(message)

    async def _begin(self, start: Message, body: bytes, more: bool) -> None:
        if more and len(body) <= THRESHOLD:
            self._held = body
            return
        self._start, self._held = None, b""
        if len(body) <= THRESHOLD:
            await self._send(start)
            await self._send({"type": "http.response.body", "body": body})
            return
        kept = [header for header in start["headers"] if header[0] != b"content-length"]
        added = [(b"content-encoding", b"gzip"), (b"vary", b"Accept-Encoding")]
        await self._send({**start, "headers": kept + added})
        self._request.response_size = 0  # the metrics count the bytes that are sent
        self._packer = isal_zlib.compressobj(1, wbits=_GZIP)
        await self._pack(self._packer, body, more)

    async def _pack(self, packer: isal_zlib.Compress, body: bytes, more: bool) -> None:
        async for start in paced(range(0, len(body), _PIECE)):
            if packed := packer.compress(body[start : start + _PIECE]):
                await self._send_packed(packed, more=True)
        if not more:
            await self._send_packed(packer.flush(), more=False)

    async def _send_packed(self, packed: bytes, *, more: bool) -> None:
        self._request.response_size += len(packed)
        await self._send({"type": "http.response.body", "body": packed, "more_body": more})


def _may_be_compressed(start: Message) -> bool:
    headers = dict(start["headers"])
    length = headers.get(b"content-length", b"")
    small = length.isdigit() and int(length) <= THRESHOLD
    if small or not features.enabled("APIResponseCompression"):
        return False
    return b"content-encoding" not in headers and b"content-range" not in headers


def _accepts_gzip(request: Request) -> bool:
    return "gzip" in map(str.strip, request.headers.get("accept-encoding", "").split(","))


def is_wanted_for_watch(request: Request, options: ListOptions) -> bool:
    return options.is_watch_list and _accepts_gzip(request) and features.enabled("WatchListCompression")


def compressed(watch: Stream) -> Stream:
    headers = {"Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
    return Stream(_members(watch.chunks), watch.content_type, headers=headers)


def compressing(push: Push) -> Push:
    return lambda chunk: push(_member(chunk))


async def _members(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    async with contextlib.aclosing(cast("AsyncGenerator[bytes]", chunks)):
        async for chunk in chunks:
            yield _member(chunk)
            del chunk  # the next one may come in an hour


@lru_cache(1)  # the dispatcher gives the same chunk to several watchers in a row
def _member(chunk: bytes) -> bytes:
    # Go's reader keeps a member's last block until the next member begins. So that block must be empty.
    packer = isal_zlib.compressobj(1, wbits=_GZIP)
    return packer.compress(chunk) + packer.flush(isal_zlib.Z_SYNC_FLUSH) + packer.flush()
