"""Watches and logs over a WebSocket."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from apimachinery.errors import StatusError
from apiserver.request.user import User
from apiserver.rest.websockets import BEARER, take_token
from componentbase.http.client import dial, read_refusal
from componentbase.http.server import serve
from componentbase.streams.websocket import WebSocket, client_headers
from tests.apiserver.harness import CONFIG_MAPS, PODS, ByHeader, Harness, config_map, harness
from tests.apiserver.rest.fakekubelet import with_node
from tests.kubeclient.loops import eventually
from tests.support.ports import free_port

pytestmark = pytest.mark.medium

PROTOBUF = "application/vnd.kubernetes.protobuf"


@asynccontextmanager
async def opened(port: int, path: str, *protocols: str, accept: str = "*/*") -> AsyncIterator[WebSocket]:
    headers = {**client_headers(protocols), "Accept": accept}
    status, response, stream = await dial(f"http://127.0.0.1:{port}{path}", headers=headers)
    assert (status, response.get("sec-websocket-protocol", "")) == (101, protocols[-1] if protocols else "")
    assert response["audit-id"] and response["cache-control"] == "no-cache, private"
    socket = WebSocket(stream, client=True)
    try:
        yield socket
    finally:
        await socket.close()


async def refused(port: int, path: str, *protocols: str) -> tuple[int, str]:
    status, response, stream = await dial(f"http://127.0.0.1:{port}{path}", headers=client_headers(protocols))
    refusal = await read_refusal(status, response, stream)
    return status, json.loads(refusal.body)["message"]


async def with_maps(test: Callable[[Harness, int], Awaitable[None]]) -> None:
    port = free_port()
    async with harness() as api, asyncio.TaskGroup() as tasks, asyncio.timeout(20):
        ready = asyncio.get_running_loop().create_future()
        listener = tasks.create_task(serve(api.server.app, port=port, on_listening=ready.set_result))
        await ready
        for name in ("a", "b"):
            await api.ok("POST", CONFIG_MAPS, config_map(name))
        await test(api, port)
        listener.cancel()


@pytest.mark.parametrize("protocols", [(), ("binary.k8s.io",), ("other", "base64.binary.k8s.io")])
def test_an_event_of_a_watch_is_one_message(protocols: tuple[str, ...]) -> None:
    async def test(api: Harness, port: int) -> None:
        async with opened(port, f"{CONFIG_MAPS}?watch=1", *protocols) as socket:
            seen = [json.loads(await socket.receive() or b"") for _ in range(2)]
            await api.ok("DELETE", f"{CONFIG_MAPS}/a")
            seen.append(json.loads(await socket.receive() or b""))
        found = [(event["type"], event["object"]["metadata"]["name"]) for event in seen]
        assert found == [("ADDED", "a"), ("ADDED", "b"), ("DELETED", "a")]
        await eventually(lambda: not len(api.server.watches))  # the watch closes with its client

    asyncio.run(with_maps(test))


def test_a_watch_ends_with_a_close_frame_and_may_be_in_protobuf() -> None:
    async def test(api: Harness, port: int) -> None:
        path = f"{CONFIG_MAPS}?watch=1&timeoutSeconds=1"
        async with opened(port, path, accept=f"{PROTOBUF};stream=watch,{PROTOBUF}") as socket:
            events = [await socket.receive() or b"" for _ in range(2)]
            assert [(event[:7], event.count(b"k8s\0")) for event in events] == [(b"\n\x05ADDED", 1)] * 2
            assert await socket.receive() is None

    asyncio.run(with_maps(test))


def test_what_cannot_be_is_refused_before_the_upgrade() -> None:
    async def test(api: Harness, port: int) -> None:
        status, message = await refused(port, f"{CONFIG_MAPS}?watch=1", "v4.channel.k8s.io")
        assert status == 400 and "unsupported subprotocols ['v4.channel.k8s.io']" in message
        status, message = await refused(port, f"{CONFIG_MAPS}?watch=1&labelSelector=a!b")
        assert status == 400 and "unable to parse requirement" in message

    asyncio.run(with_maps(test))


def bearer(token: bytes) -> str:
    return BEARER + base64.urlsafe_b64encode(token).decode().rstrip("=")


def test_a_browser_may_offer_its_token_as_a_subprotocol(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[str] = []
    trusted = ByHeader.authenticate

    def authenticate(self: ByHeader, der: bytes | None, headers: Mapping[str, str], path: str = "") -> User:
        seen.append(f"{headers.get('authorization')} {headers.get('sec-websocket-protocol')}")
        return trusted(self, der, headers, path)

    async def test(api: Harness, port: int) -> None:
        async with opened(port, f"{CONFIG_MAPS}?watch=1", bearer(b"a?~secret"), "binary.k8s.io") as socket:
            assert await socket.receive()
        assert seen[-1] == "Bearer a?~secret binary.k8s.io"

    monkeypatch.setattr(ByHeader, "authenticate", authenticate)
    asyncio.run(with_maps(test))


@pytest.mark.parametrize(
    "offered",
    [
        bearer(b"alone"),
        f"{bearer(b'one')}, {bearer(b'two')}, binary.k8s.io",
        f"{BEARER}a*b, binary.k8s.io",
        f"{bearer(bytes([255]))}, binary.k8s.io",
    ],
)
def test_tokens_that_cannot_be_are_refused(offered: str) -> None:
    with pytest.raises(StatusError) as refusal:
        take_token({"upgrade": "websocket", "sec-websocket-protocol": offered})
    assert refusal.value.code == 401


def test_a_log_over_a_websocket(tmp_path: Path) -> None:
    async def test(api: Harness, port: int) -> None:
        for protocols, line in (
            ((), b"line\n"),
            (("binary.k8s.io",), b"line\n"),
            (("base64.binary.k8s.io",), base64.b64encode(b"line\n")),
        ):
            async with opened(port, f"{PODS}/p/log", *protocols) as socket:
                assert [await socket.receive() for _ in range(3)] == [b"", line, None]
        status, message = await refused(port, f"{PODS}/p/log?container=other")
        assert status == 400 and "container other is not valid" in message

    asyncio.run(with_node(tmp_path, test))
