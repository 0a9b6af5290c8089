"""Reads the responses of webhooks and extension servers. Their size is limited, to
protect this server's memory.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, Mapping
from typing import TYPE_CHECKING

import orjson

from apimachinery.objects import Object

if TYPE_CHECKING:
    import httpx

# The limit counts received bytes. Without compression, a small body cannot expand to a large one.
UNCOMPRESSED = {"accept-encoding": "identity"}


class Unusable(Exception):
    """The error for a response that is not a JSON object. The text is the reason."""

    def __init__(self, reason: str, code: int = 503) -> None:
        """`code` is the HTTP status, if that was the fault. Metrics count all other faults as 503."""
        super().__init__(reason)
        self.code = code


class Overloaded(Unusable):
    """The error for a status after which client-go tries again: 429, 500 and 504."""


async def document_of(response: httpx.Response, limit: int) -> Object:
    """Like `document`, and close the response. Raises httpx.HTTPError if the connection breaks."""
    try:
        return await document(response.headers, response.aiter_raw(), limit)
    finally:
        await response.aclose()


async def document(headers: Mapping[str, str], chunks: AsyncIterable[bytes], limit: int) -> Object:
    """Read a response of at most `limit` bytes, and return its JSON object. Raises Unusable."""
    return parse(await read(headers, chunks, limit))


def parse(body: bytes) -> Object:
    """The JSON object in a body. Raises Unusable."""
    try:
        found = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise Unusable(str(error)) from error
    if not isinstance(found, dict):
        raise Unusable("the response is no object")
    return found


async def read(headers: Mapping[str, str], chunks: AsyncIterable[bytes], limit: int) -> bytes:
    """Read the body. It stops at the limit and does not receive the rest."""
    if (encoding := headers.get("content-encoding", "identity")) != "identity":
        raise Unusable(f"the response is encoded as {encoding}, which was not requested")
    body = bytearray()
    async for chunk in chunks:
        if len(body) + len(chunk) > limit:
            raise Unusable(f"the response is larger than {limit} bytes")
        body += chunk
    return bytes(body)
