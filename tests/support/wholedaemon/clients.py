"""Clients for the ports of a daemon that runs in the test's event loop, and servers for it to call."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, NamedTuple

import httpx
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from componentbase import tlsutil
from componentbase.http.server import serve
from componentbase.http2.frames import PREFACE
from componentbase.tasks import Background
from tests.support.polling import poll_async

LOOPBACK = "127.0.0.1"
EMPTY_SETTINGS, MAX_CONCURRENT_STREAMS = bytes.fromhex("000000040000000000"), b"\0\3"  # of HTTP/2
Pair = tuple[Path, Path]


class Handshake(NamedTuple):
    certificate: bytes
    suite: str
    protocol: str | None


async def is_listening(port: int, host: str = LOOPBACK) -> bool:
    try:
        _, writer = await asyncio.open_connection(host, port)
    except ConnectionRefusedError:
        return False
    writer.transport.abort()
    return True


async def until_listening(port: int, host: str = LOOPBACK) -> None:
    await poll_async(lambda: is_listening(port, host))


def context_of(pair: Pair | None = None, *, http2: bool = False) -> ssl.SSLContext:
    """A TLS context that accepts any server, and shows this client certificate."""
    return tlsutil.client_context(None, *(pair or ()), insecure=True, http2=http2)


def der(certificate: Path) -> bytes:
    """The first certificate of a file."""
    return x509.load_pem_x509_certificate(certificate.read_bytes()).public_bytes(Encoding.DER)


async def handshake(
    port: int, host: str = LOOPBACK, *, only: ssl.TLSVersion | None = None, pair: Pair | None = None
) -> Handshake | None:
    """What a TLS server has chosen, or None if it refuses the client."""
    context = context_of(pair, http2=True)
    if only:
        context.minimum_version = context.maximum_version = only
    await until_listening(port, host)
    try:
        _, writer = await asyncio.open_connection(host, port, ssl=context)
    except ssl.SSLError, ConnectionResetError:
        return None
    with contextlib.closing(writer):
        tls = writer.get_extra_info("ssl_object")
        found = Handshake(tls.getpeercert(binary_form=True), tls.cipher()[0], tls.selected_alpn_protocol())
        writer.transport.abort()
        return found


async def request(
    url: str, method: str = "GET", *, pair: Pair | None = None, **options: Any
) -> httpx.Response:
    """Send one request, once the port is open. `options` are those of httpx."""
    parsed = httpx.URL(url)
    assert parsed.port
    await until_listening(parsed.port, parsed.host)
    async with httpx.AsyncClient(verify=context_of(pair), trust_env=False, timeout=None) as client:
        return await client.request(method, url, **options)


async def status_of(url: str, method: str = "GET", **options: Any) -> int:
    return (await request(url, method, **options)).status_code


async def max_streams(port: int, *, tls: bool) -> int:
    """The limit that a server announces for a connection of HTTP/2."""
    await until_listening(port)
    reader, writer = await asyncio.open_connection(
        LOOPBACK, port, ssl=context_of(http2=True) if tls else None
    )
    writer.write(PREFACE + EMPTY_SETTINGS)
    frame = await reader.readexactly(int.from_bytes((await reader.readexactly(9))[:3]))
    writer.transport.abort()
    settings = {frame[at : at + 2]: frame[at + 2 : at + 6] for at in range(0, len(frame), 6)}
    return int.from_bytes(settings[MAX_CONCURRENT_STREAMS])


@contextlib.asynccontextmanager
async def serving(app: Any, port: int, context: ssl.SSLContext | None = None) -> AsyncIterator[None]:
    """Serve an ASGI application on loopback."""
    async with Background("test") as background:
        background.spawn("server", serve(app, port=port, ssl_context=context, shutdown_grace=0))
        await asyncio.sleep(0)  # it opens its port in its first step
        yield
