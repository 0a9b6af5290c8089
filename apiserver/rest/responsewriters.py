"""Sends a response as ASGI messages."""

from __future__ import annotations

import asyncio
import logging

from apiserver.request.message import (
    AnyResponse,
    Joined,
    Message,
    Request,
    Response,
    Send,
    Stream,
    prettified,
)
from componentbase.http2.asgi import DISCONNECTED, ON_DISCONNECT
from componentbase.pacing import paced

logger = logging.getLogger("apiserver.sending")


async def write_response(request: Request, response: AnyResponse, send: Send) -> None:
    """Send the whole response. A stream stops early if the client disconnects."""
    # The request has its response, so a client that leaves from now on does not make it a timeout.
    request.extensions.pop(ON_DISCONNECT, None)
    if isinstance(response, Response):
        await _send_whole(request, response, send)
    elif isinstance(response, Stream):
        await _send_stream(request, response, send)
    else:
        request.status = 101


def _start(response: Response | Stream) -> Message:
    headers = [(b"content-type", response.content_type.encode())] if response.content_type else []
    if isinstance(response, Response):
        headers.append((b"content-length", b"%d" % len(response.body)))
    if response.headers:
        pairs = response.headers.items() if isinstance(response.headers, dict) else response.headers
        headers += [(name.lower().encode(), value.encode("latin-1")) for name, value in pairs]
    return {"type": "http.response.start", "status": response.status, "headers": headers}


def _body(data: bytes, *, more: bool) -> Message:
    return {"type": "http.response.body", "body": data, "more_body": more}


async def _send_whole(request: Request, response: Response, send: Send) -> None:
    if request.method == "HEAD":
        response.body = b""
    elif request.wants_pretty:
        response = prettified(response)
    request.response_size = len(response.body)
    await send(_start(response))
    if not isinstance(response.body, Joined):
        await send(_body(response.body, more=False))
        return
    left = len(response.body)
    async for piece in paced(response.body):
        left -= len(piece)
        await send(_body(piece, more=left > 0))


async def _send_stream(request: Request, response: Stream, send: Send) -> None:
    """A disconnect cancels this task. A second task that waits for one would make each watch dearer."""
    task = asyncio.current_task()
    assert task is not None
    extensions = request.extensions
    has_left = DISCONNECTED in extensions
    extensions[ON_DISCONNECT] = task.cancel
    try:
        await send(_start(response))
        if has_left:
            return
        # An empty chunk sends the headers at once. Clients wait for them before they
        # treat the watch as established.
        await send(_body(b"", more=True))
        async for chunk in response.chunks:
            await send(_body(chunk, more=True))
            del chunk  # the next one may come in an hour
        await send(_body(b"", more=False))
    except OSError as gone:
        logger.debug("stream closed: %s", gone)
    except asyncio.CancelledError:
        # The server takes the function out when it calls it. Any other cancellation must go on.
        if ON_DISCONNECT in extensions or task.uncancel() > 0:
            raise
    finally:
        extensions.pop(ON_DISCONNECT, None)
        aclose = getattr(response.chunks, "aclose", None)
        if aclose is not None:
            await aclose()
