"""A client for connections that leave HTTP: one Upgrade request, then raw bytes."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Iterable, Mapping
from urllib.parse import SplitResult, urlsplit

import h11

from componentbase import tlsutil
from componentbase.http.peer import Peer
from componentbase.http.stream import DIAL_TIMEOUT, RawStream
from componentbase.tasks import deadline

Headers = Mapping[str, str] | Iterable[tuple[str, str]]  # pairs may give a name several times

MAX_REFUSAL_BYTES = 64 * 1024


class UpgradeRefused(Exception):
    """The server's response was not 101. `body` is the beginning of its body, at most 64 KiB."""

    def __init__(self, status: int, headers: dict[str, str], body: bytes) -> None:
        super().__init__(f"server returned {status} to an upgrade request: {body[:200]!r}")
        self.status = status
        self.headers = headers
        self.body = body


async def dial(
    url: str,
    ssl_context: ssl.SSLContext | None = None,
    headers: Headers | None = None,
    method: str = "GET",
    *,
    connect_to: tuple[str, int] | None = None,
    seconds: float = DIAL_TIMEOUT,
) -> tuple[int, dict[str, str], RawStream]:
    """Connect to `url`, send one request, and return the response's status, headers and stream.

    `headers` must include `Upgrade`. The names of the returned headers are in lower case. A refusal is
    returned too; the stream is then closed, and yields the beginning of the body (see `read_refusal`).

    `connect_to` connects to another address than the URL's. The certificate is still checked against the
    URL's host. Raises OSError, ssl.SSLError, TimeoutError, or ValueError if the response is not HTTP.
    """
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError(f"cannot dial {url!r}: need an http or https URL")
    secure = parts.scheme == "https"
    host, port = connect_to or (parts.hostname, parts.port or (443 if secure else 80))
    context = (ssl_context or tlsutil.client_context(None)) if secure else None
    with contextlib.ExitStack() as cleanup:
        async with deadline(seconds, f"dial {host}:{port}"):
            _, stream = await asyncio.get_running_loop().create_connection(
                RawStream, host, port, ssl=context, server_hostname=parts.hostname if secure else None
            )
            cleanup.callback(stream.abort)
            server = Peer(h11.CLIENT, stream)
            response = await _exchange(server, method, parts, headers or {})
        fields = {name.decode(): value.decode("latin-1") for name, value in response.headers}
        if response.status_code != 101:
            return response.status_code, fields, await _body(server)
        cleanup.pop_all()
        return 101, fields, server.leave_http()


async def read_refusal(status: int, headers: dict[str, str], stream: RawStream) -> UpgradeRefused:
    """Return the error for a response other than 101."""
    return UpgradeRefused(status, headers, await stream.read())


async def _exchange(
    server: Peer, method: str, url: SplitResult, headers: Headers
) -> h11.Response | h11.InformationalResponse:
    given = list(headers.items() if isinstance(headers, Mapping) else headers)
    defaults = {"Host": url.netloc.rpartition("@")[2], "Connection": "Upgrade"}
    if method != "GET":
        defaults["Content-Length"] = "0"
    names = {name.lower() for name, _ in given}
    missing = [(name, value) for name, value in defaults.items() if name.lower() not in names]
    fields = [(name.encode(), value.strip(" \t").encode("latin-1")) for name, value in (*missing, *given)]
    target = (url.path or "/") + (f"?{url.query}" if url.query else "")
    try:
        await server.send(h11.Request(method=method, target=target, headers=fields))
        return await server.response()
    except h11.LocalProtocolError:  # its message could show a token
        raise ValueError("the request has a line break or another invalid character") from None
    except h11.RemoteProtocolError as error:
        raise ValueError(f"not an HTTP/1.1 response: {str(error)[:120]}") from None


async def _body(server: Peer) -> RawStream:
    """Return a closed stream with as much of the body as arrives within the limits."""
    body = bytearray()
    with contextlib.suppress(OSError, h11.ProtocolError):
        async with deadline(DIAL_TIMEOUT, "read the refusal"):
            while len(body) < MAX_REFUSAL_BYTES and (piece := await server.piece()):
                body += piece
    stream = RawStream()
    stream.unread(bytes(body[:MAX_REFUSAL_BYTES]))
    stream.connection_lost(None)
    return stream
