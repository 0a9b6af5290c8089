"""Reads the responses of webhooks, issuers and extension servers, as client-go's `rest.Result` does.

Whatever is wrong with a response, its caller gets one exception: Unusable. The size of a response is
limited, to protect this server's memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import io
import zlib
from collections.abc import AsyncIterable, Mapping

from apimachinery.field import quote
from apimachinery.objects import Object
from apimachinery.schema import responses
from apimachinery.schema.responses import META, Malformed, Schema
from apiserver.registry import webhookformats
from kubeclient.http1.message import Response

MAX_RESPONSE = 16 << 20  # bytes; a review may bring back two objects and a patch
MAX_ERROR_PAGE = 2048  # bytes that a message quotes
MAX_REASON = 4096  # characters
UNCOMPRESSED = {"accept-encoding": "identity"}

# People search the web for these messages.
_MESSAGES = {
    400: "the server rejected our request for an unknown reason",
    401: "the server has asked for the client to provide credentials",
    404: "the server could not find the requested resource",
    405: "the server does not allow this method on the requested resource",
    422: "the server rejected our request due to an error in our request",
    429: "the server has received too many requests and has asked us to try again later",
    503: "the server is currently unable to handle the request",
}


class Unusable(Exception):
    """The error for a call without a usable response. The text is the reason."""

    def __init__(self, reason: str, code: int = 503) -> None:
        """`code` is the HTTP status, if that was the fault. Metrics count all other faults as 503."""
        super().__init__(reason[:MAX_REASON])
        self.code = code


class Retriable(Unusable):
    """A failure that may be over in a moment. Upstream: `DefaultShouldRetry`."""


class TimedOut(Unusable):
    """The response has not come in time."""


async def read(headers: Mapping[str, str], chunks: AsyncIterable[bytes], limit: int) -> bytes:
    """Read the body. It stops at the limit and does not receive the rest."""
    body = bytearray()
    async for chunk in chunks:
        if len(body) + len(chunk) > limit:
            raise Unusable(f"the response is larger than {limit} bytes")
        body += chunk
    # Some servers compress whatever was requested. Go's client ignores the names of other encodings.
    if body and headers.get("content-encoding", "").lower() == "gzip":
        return await asyncio.to_thread(_decompress, bytes(body), limit)
    return bytes(body)


def _decompress(body: bytes, limit: int) -> bytes:
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(body)) as file:
            content = file.read(limit + 1)
    except (OSError, EOFError, zlib.error) as error:
        raise Unusable(f"the response is not valid gzip: {error}") from error
    if len(content) > limit:
        raise Unusable(f"the response is larger than {limit} bytes")
    return content


def decode(body: bytes, schema: Schema, *, ignore_case: bool = False) -> Object:
    """The known fields of a JSON object."""
    try:
        document: Object = responses.decode(body, schema, ignore_case=ignore_case)
    except Malformed as error:
        raise Unusable(str(error)) from error
    return document


async def decode_review(body: bytes, schema: Schema, sent: Object) -> Object:
    """The review that a webhook has returned. It may leave out its type, but must not name another one."""
    if not webhookformats.is_json(body):
        try:
            body = await asyncio.to_thread(webhookformats.to_json, body)
        except ValueError as error:
            raise Unusable(f"the response cannot be decoded: {error}") from error
    review = decode(body, schema)
    if any(review.get(name, "") not in ("", sent[name]) for name in ("apiVersion", "kind")):
        check_type(review, sent)
    return review


def check_type(review: Object, sent: Object) -> None:
    """Raises Unusable unless the review names the type that was sent."""
    if _type_of(review) != _type_of(sent):
        raise Unusable(f"expected webhook response of {_type_of(sent)}, got {_type_of(review)}")


def _type_of(review: Object) -> str:
    return f"{review.get('apiVersion') or '/'}, Kind={review.get('kind', '')}"


def retry_after(response: Response) -> int | None:
    """The seconds after which a busy server wants the request again."""
    seconds = response.headers.get("retry-after", "")
    is_busy = response.status == 429 or response.status >= 500
    return int(seconds) if is_busy and seconds.isdecimal() and len(seconds) < 10 else None


def error_of(response: Response) -> Unusable:
    """The error for a response whose status is no success."""
    code = response.status
    # A plain 503 means that the server is down. Another call would only delay the client.
    is_retriable = code == 429 or (code >= 500 and code != 503) or bool(retry_after(response))
    error_type = Retriable if is_retriable else Unusable
    return error_type(_message_of(response), code)


def _message_of(response: Response) -> str:
    with contextlib.suppress(Unusable):
        status = decode(response.content, META + "Status")
        if status.get("kind") == "Status" and status.get("message"):
            return str(status["message"])
    if response.status in _MESSAGES:
        return _MESSAGES[response.status]
    page = "unknown"
    if response.headers.get("content-type", "text/plain").startswith("text/"):
        page = response.content[:MAX_ERROR_PAGE].decode(errors="replace").strip()
    if response.status >= 500:
        return f"an error on the server ({quote(page)}) has prevented the request from succeeding"
    return f"the server responded with the status code {response.status} ({quote(page)})"
