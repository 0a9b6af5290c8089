"""Connections to webhooks: their paths, their reuse, their closing, and their kubeconfigs."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from apiserver.registry import webhookconnections
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.registry.webhookresponses import Unusable
from componentbase import tlsutil
from kubeclient.transport import Target, target_of
from pki import kubeconfig
from tests.apiserver.admission.webhooks import credentials


@dataclass
class Hook:
    """A server that returns `{}`. It closes the connection instead for the calls in `drops`."""

    connections: WebhookConnections
    target: Target = field(init=False)
    ca: bytes = b""
    heads: list[str] = field(default_factory=list)
    drops: set[int] = field(default_factory=set)
    accepted: int = 0
    closed: asyncio.Event = field(default_factory=asyncio.Event)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted += 1
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError):
            while True:
                self.heads.append((await reader.readuntil(b"\r\n\r\n{}")).decode())
                if len(self.heads) in self.drops:
                    return
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}")
        self.closed.set()

    async def call(self, path: str = "/") -> object:
        target = replace(self.target, server=self.target.server + path)
        return json.loads(await self.connections.post(target, b"{}", seconds=30, limit=100))


@contextlib.asynccontextmanager
async def hook(folder: Path) -> AsyncIterator[Hook]:
    cert, key, bundle = credentials(folder)
    one = Hook(WebhookConnections(), base64.b64decode(bundle))
    server = await asyncio.start_server(one.serve, "127.0.0.1", 0, ssl=tlsutil.server_context(cert, key))
    port = server.sockets[0].getsockname()[1]
    one.target = Target(f"https://127.0.0.1:{port}", tlsutil.client_context(one.ca))
    async with server, asyncio.timeout(60), asyncio.TaskGroup() as tasks:
        owner = tasks.create_task(one.connections.run())
        await asyncio.sleep(0)
        yield one
        owner.cancel()


def test_paths_are_cleaned(tmp_path: Path) -> None:
    sent = {
        "": "/?timeout=30s",
        "//mutate": "/mutate?timeout=30s",
        "/a//b/": "/a/b?timeout=30s",
        "/a/../b/.": "/b?timeout=30s",
        "/ü x?a=1": "/%C3%BC%20x?a=1",
    }

    async def test() -> None:
        async with hook(tmp_path) as one:
            for path in sent:
                await one.call(path)
            assert [head.split()[1] for head in one.heads] == list(sent.values())

    asyncio.run(test())


def test_calls_share_a_connection_until_it_is_unused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with hook(tmp_path) as one:
            assert [await one.call() for _ in range(5)] == [{}] * 5 and one.accepted == 1
        async with hook(tmp_path) as one:
            periods: asyncio.Queue[None] = asyncio.Queue()  # the test decides when a period is over
            steered = SimpleNamespace(**vars(asyncio) | {"sleep": lambda _: periods.get()})
            monkeypatch.setattr(webhookconnections, "asyncio", steered)
            await one.call()
            periods.put_nowait(None)
            await one.closed.wait()
            assert await one.call() == {} and one.accepted == 2

    asyncio.run(test())


def test_a_call_on_a_connection_that_the_server_closes_is_repeated_once(tmp_path: Path) -> None:
    async def test() -> None:
        async with hook(tmp_path) as one:
            one.drops = {2, 4, 5}
            assert [await one.call(), await one.call()] == [{}, {}]
            with pytest.raises(Unusable, match="closed the connection"):
                await one.call()
            assert len(one.heads) == 5

    asyncio.run(test())


def reached_by(one: Hook, fields: dict[str, str]) -> Target:
    document = kubeconfig.build("c", one.target.server, one.ca, b"", b"")
    document["clusters"][0]["cluster"] |= fields
    return target_of(kubeconfig.parse(document, Path()))


def test_the_server_name_of_a_kubeconfig_is_verified(tmp_path: Path) -> None:
    async def test() -> None:
        async with hook(tmp_path) as one:
            one.target = reached_by(one, {"tls-server-name": "hook.default.svc"})
            assert await one.call() == {}
            one.target = reached_by(one, {"tls-server-name": "another.example"})
            with pytest.raises(Unusable, match=r"not valid for 'another\.example'"):
                await one.call()

    asyncio.run(test())


async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """A proxy to loopback for the user `me` with the password `p@ss`."""

    async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with contextlib.closing(sink), contextlib.suppress(ConnectionError):
            while data := await source.read(65536):
                sink.write(data)

    head = await reader.readuntil(b"\r\n\r\n")
    match = re.match(rb"CONNECT 127\.0\.0\.1:(\d+) ", head)
    if match is None or b"Proxy-Authorization: Basic " + base64.b64encode(b"me:p@ss") not in head:
        writer.write(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
        writer.close()
        return
    back, forth = await asyncio.open_connection("127.0.0.1", int(match[1]))
    writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
    await asyncio.gather(copy(reader, forth), copy(back, writer))


def test_the_proxy_of_a_kubeconfig_is_used(tmp_path: Path) -> None:
    async def test() -> None:
        async with await asyncio.start_server(proxy, "127.0.0.1", 0) as server, hook(tmp_path) as one:
            address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
            one.target = reached_by(one, {"proxy-url": f"http://me:p%40ss@{address}"})
            assert await one.call() == {}
            one.target = reached_by(one, {"proxy-url": f"http://{address}"})
            with pytest.raises(Unusable, match=f"proxy {address}: it returned 'HTTP/1.1 407"):
                await one.call()
            with pytest.raises(kubeconfig.KubeconfigError, match="proxy-url: only http://"):
                reached_by(one, {"proxy-url": f"socks5://{address}"})

    asyncio.run(test())


@pytest.mark.parametrize("url", ["http://[::1", "htps://127.0.0.1", "http://127.0.0.1:port"])
def test_an_invalid_url_is_a_failed_call(url: str) -> None:
    with pytest.raises(Unusable, match=re.escape(url)):
        asyncio.run(WebhookConnections().post(Target(url, None), b"{}", seconds=30))
