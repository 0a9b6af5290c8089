"""A client for connections that leave HTTP: one Upgrade request, then raw bytes."""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Iterable, Mapping
from urllib.parse import urlsplit

from componentbase import tlsutil
from componentbase.http.stream import RawStream
from componentbase.tasks import deadline

Headers = Mapping[str, str] | Iterable[tuple[str, str]]  # pairs may give a name several times

MAX_HEADER_BYTES = 64 * 1024
DIAL_TIMEOUT = 30.0
CHUNK = re.compile(rb"([0-9A-Fa-f]{1,8})(?:;[^\r]*)?\r\n")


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
    returned too; the stream then yields its body (see `read_refusal`).

    `connect_to` connects to another address than the URL's. The certificate is still checked against the
    URL's host. Raises OSError, ssl.SSLError, TimeoutError, or ValueError if the response is not HTTP.
    """
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError(f"cannot dial {url!r}: need an http or https URL")
    secure = parts.scheme == "https"
    host, port = connect_to or (parts.hostname, parts.port or (443 if secure else 80))
    context = (ssl_context or tlsutil.client_context(None)) if secure else None
    async with deadline(seconds, f"dial {host}:{port}"):
        _, stream = await asyncio.get_running_loop().create_connection(
            RawStream, host, port, ssl=context, server_hostname=parts.hostname if secure else None
        )
        try:
            await stream.write(_encode_request(method, parts.netloc, _target(url), headers or {}))
            status, response_headers, rest = await _read_headers(stream)
        except BaseException:
            stream.abort()
            raise
    stream.unread(rest)
    return status, response_headers, stream


async def read_refusal(status: int, headers: dict[str, str], stream: RawStream) -> UpgradeRefused:
    """Read the body of a refusal, and close the stream."""
    body = bytearray()
    length = int(headers.get("content-length", MAX_HEADER_BYTES))
    try:
        async with deadline(DIAL_TIMEOUT, "read the refusal"):
            while len(body) < min(length, MAX_HEADER_BYTES) and (data := await stream.read()):
                body += data
                if "content-length" not in headers and body.endswith(b"0\r\n\r\n"):
                    break
    except (OSError, TimeoutError):
        pass
    finally:
        stream.close()
    content = bytes(body[:MAX_HEADER_BYTES])
    is_chunked = headers.get("transfer-encoding", "").lower() == "chunked"
    return UpgradeRefused(status, headers, _unchunked(content) if is_chunked else content)


def _unchunked(body: bytes) -> bytes:
    """The data of the chunks at the start of a body (RFC 9112, 7.1). The body may be cut off."""
    parts, at = [], 0
    while (head := CHUNK.match(body, at)) and (size := int(head[1], 16)):
        parts.append(body[head.end() : head.end() + size])
        at = head.end() + size + len(b"\r\n")
    return b"".join(parts)


def _target(url: str) -> str:
    parts = urlsplit(url)
    return (parts.path or "/") + (f"?{parts.query}" if parts.query else "")


def _encode_request(method: str, authority: str, target: str, headers: Headers) -> bytes:
    lines = [f"{method} {target} HTTP/1.1", f"Host: {authority.rpartition('@')[2]}"]
    pairs = list(headers.items() if isinstance(headers, Mapping) else headers)
    lowered = {name.lower() for name, _ in pairs}
    if "connection" not in lowered:
        lines.append("Connection: Upgrade")
    if method != "GET" and "content-length" not in lowered:
        lines.append("Content-Length: 0")
    lines += [f"{name}: {value}" for name, value in pairs]
    if any("\r" in line or "\n" in line for line in lines):
        raise ValueError("a request line or header contains a line break")
    return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")


async def _read_headers(stream: RawStream) -> tuple[int, dict[str, str], bytes]:
    received = b""
    while b"\r\n\r\n" not in received:
        data = await stream.read()
        if not data:
            raise ConnectionResetError("connection closed before the response headers were complete")
        received += data
        if received.find(b"\r\n\r\n", 0, MAX_HEADER_BYTES) < 0 and len(received) > MAX_HEADER_BYTES:
            raise ValueError("the response headers are too large")
    head, _, rest = received.partition(b"\r\n\r\n")
    first, *lines = head.decode("latin-1").split("\r\n")
    version, _, status = first.partition(" ")
    if not version.startswith("HTTP/1.") or not status[:3].isdigit():
        raise ValueError(f"not an HTTP/1.1 response: {first[:80]!r}")
    pairs = (line.partition(":") for line in lines)
    return int(status[:3]), {name.strip().lower(): value.strip() for name, _, value in pairs}, rest
