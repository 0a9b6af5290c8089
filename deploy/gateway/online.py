"""Checks whether the machine can reach an upstream registry.

A node that asks the gateway for a substitute image does not say why the upstream pull failed, and a wrong
password or a rate limit must remain an error.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from urllib.parse import SplitResult, urlsplit

import httpx

from componentbase.proxies import proxy_for

TIMEOUT = 8.0

Lookup = Callable[[str], Awaitable[Sequence[str]]]


def _port(url: SplitResult) -> int:
    return url.port or (443 if url.scheme == "https" else 80)


async def reaches_any(urls: Sequence[str], environment: Mapping[str, str], lookup: Lookup) -> bool:
    """Return True if any of the servers in `urls` accepts a connection. `lookup` resolves host names."""
    return any(await asyncio.gather(*(_reaches(urlsplit(url), environment, lookup) for url in urls)))


async def _reaches(url: SplitResult, environment: Mapping[str, str], lookup: Lookup) -> bool:
    proxy = proxy_for(httpx.URL(url.geturl()), environment)
    first = urlsplit(proxy) if proxy else url
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(TIMEOUT):
            for address in await lookup(first.hostname or ""):
                with contextlib.suppress(OSError, ValueError):
                    reader, writer = await asyncio.open_connection(address, _port(first))
                    with contextlib.closing(writer):
                        return first is url or first.scheme != "http" or await _tunnels(url, reader, writer)
    return False


async def _tunnels(url: SplitResult, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
    """Return True if a proxy answers CONNECT with 2xx, or with a 4xx refusal that the user should see."""
    server = f"{url.hostname}:{_port(url)}"
    writer.write(f"CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n\r\n".encode())
    return (await reader.readline()).partition(b" ")[2].startswith((b"2", b"4"))
