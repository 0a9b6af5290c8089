"""An ASGI application over HTTP/2 and TLS, with clients of other makers."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import random
import weakref
from collections.abc import Awaitable, Callable
from typing import Any

import httpx
import orjson
import pytest

from componentbase import tlsutil
from componentbase.http import client
from componentbase.http2 import asgi, frames
from componentbase.http2.frames import ErrorCode
from componentbase.http2.hpack import Encoder
from tests.componentbase import httpapp
from tests.componentbase.conftest import Certificates
from tests.componentbase.http2.peer import Peer, connected, listening
from tests.componentbase.httpapp import on_loop, read_body, respond

START = {"type": "http.response.start", "status": 200, "headers": []}
LARGE = random.Random(0).randbytes(3 << 20)


class App:
    """One behaviour for each path."""

    def __init__(self) -> None:
        self.sent = self.running = 0
        self.left, self.go = asyncio.Event(), asyncio.Event()
        self.push: Callable[[bytes], bool] = lambda data: False

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        self.running += 1
        match scope["path"]:
            case "/mirror":
                await respond(send, 200, await read_body(receive))
            case "/refuse":
                await respond(send, 403, b"no")
            case "/wait":
                await self.go.wait()
                await respond(send, 200, b"late")
            case "/watch":
                self.push = scope["extensions"]["hardway.push"]
                await self._watch(receive, send)
            case "/half":
                await send(START)
            case "/raise":
                raise KeyError
            case "/header":
                await send({**START, "headers": [(b"a", b"b\r\nc: d")]})
            case _:
                await self._describe(scope, receive, send)

    async def _watch(self, receive: Any, send: Any) -> None:
        async def write() -> None:
            await send(START)
            for _ in range(100):
                await send({"type": "http.response.body", "body": b"x" * 10_000, "more_body": True})
                self.sent += 1

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(write())
            while (await receive())["type"] != "http.disconnect":
                pass
        self.left.set()

    async def _describe(self, scope: Any, receive: Any, send: Any) -> None:
        tls = scope["extensions"]["tls"]
        seen = {name: scope[name] for name in ("method", "scheme", "path", "root_path", "server")}
        seen |= {
            "raw": [scope["raw_path"].decode(), scope["query_string"].decode()],
            "headers": {k.decode(): v.decode() for k, v in scope["headers"] if k != b"connection"},
            "body": (await read_body(receive)).decode(),
            "user": tls["peer_cert_der"] and tlsutil.identity(tls["peer_cert_der"]).common_name,
            "error": tls.get("peer_cert_error"),
        }
        await send({**START, "headers": [(b"Connection", b"keep-alive"), (b"X-Own", b"1")]})
        await send({"type": "http.response.body", "body": orjson.dumps(seen)})


Talk = Callable[[App, Peer], Awaitable[None]]


def talk(certificates: Certificates, test: Talk, **options: Any) -> None:
    async def main() -> None:
        app = App()
        async with listening(certificates, app, **options) as port, connected(certificates, port) as peer:
            await test(app, peer)

    on_loop(main)


@pytest.mark.parametrize("pair", ["client", "stranger"])
def test_both_versions_show_the_application_the_same(certificates: Certificates, pair: str) -> None:
    async def chunks() -> Any:
        yield b"unknown "
        yield b"length"

    async def seen(port: int, version: str) -> list[Any]:
        own = getattr(certificates, pair)
        context = tlsutil.client_context(certificates.ca, own.cert, own.key)
        url = f"https://127.0.0.1:{port}/a%2Fb/%C3%BC?x=%20&y=?"
        async with httpx.AsyncClient(verify=context, http2=version == "HTTP/2", trust_env=False) as http:
            responses = [
                await http.get(url),
                await http.head(url),
                await http.put(url, content=b"known"),
                await http.post(url, content=chunks()),
            ]
        assert all(each.http_version == version and "date" in each.headers for each in responses)
        return [(each.status_code, each.headers["x-own"], each.content and each.json()) for each in responses]

    async def test() -> None:
        async with listening(certificates, App()) as port:
            new = await seen(port, "HTTP/2")
            assert new == await seen(port, "HTTP/1.1")
            assert new[0][2]["user"] == ("admin" if pair == "client" else None)

    on_loop(test)


@pytest.mark.parametrize("http2", [False, True])
@pytest.mark.parametrize("responding", [False, True])
def test_the_application_hears_that_its_client_has_left(
    certificates: Certificates, http2: bool, responding: bool
) -> None:
    arrived, left, noted = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def app(scope: Any, receive: Any, send: Any) -> None:
        scope["extensions"][asgi.ON_DISCONNECT] = left.set
        if responding:
            await send(START)
        arrived.set()
        await left.wait()
        assert asgi.DISCONNECTED in scope["extensions"]
        noted.set()

    async def test() -> None:
        context = tlsutil.client_context(certificates.ca)
        http = httpx.AsyncClient(verify=context, http2=http2, trust_env=False)
        async with listening(certificates, app) as port:
            async with http, asyncio.TaskGroup() as group:
                request = group.create_task(http.get(f"https://127.0.0.1:{port}/"))
                await arrived.wait()
                assert not left.is_set()
                request.cancel()
            await noted.wait()

    on_loop(test)


def test_an_application_that_changes_its_headers_changes_no_later_request(certificates: Certificates) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        color = dict(scope["headers"])[b"color"]
        scope["headers"].clear()
        await respond(send, 200, scope["raw_path"] + b" " + color)

    async def test() -> None:
        context = tlsutil.client_context(certificates.ca)
        http = httpx.AsyncClient(verify=context, http2=True, trust_env=False)
        async with listening(certificates, app) as port, http:
            for number, color in enumerate(["red", "red", "blue", "red"]):
                response = await http.get(f"https://127.0.0.1:{port}/{number}", headers={"color": color})
                assert response.text == f"/{number} {color}"

    on_loop(test)


def test_upgrades_stay_on_the_older_version(certificates: Certificates) -> None:
    async def test() -> None:
        async with listening(certificates, httpapp.app) as port:
            context = tlsutil.client_context(certificates.ca)
            status, _, stream = await client.dial(f"https://127.0.0.1:{port}/echo", context, httpapp.UPGRADE)
            await stream.write(b"ping")
            assert (status, await stream.read()) == (101, b"ping")
            await stream.aclose()

    on_loop(test)


def test_large_bodies_in_both_directions(certificates: Certificates) -> None:
    async def test(app: App, peer: Peer) -> None:
        id = peer.request("/mirror", "POST", ("expect", "100-continue"), end=False)
        await peer.until(lambda: peer.received[id].continued)
        await peer.upload(id, LARGE)
        assert (await peer.response(id)).body == LARGE

    talk(certificates, test)


@pytest.mark.parametrize(("times", "reset"), [(1, None), (6, ErrorCode.NO_ERROR)])
def test_a_body_that_is_not_read_is_dropped_up_to_a_limit(
    certificates: Certificates, times: int, reset: int | None
) -> None:
    async def test(app: App, peer: Peer) -> None:
        id = peer.request("/refuse", "POST", end=False)
        await peer.upload(id, LARGE * times)
        await peer.response(peer.request("/"))
        received = peer.received[id]
        assert (received.headers[":status"], received.body, received.reset) == ("403", b"no", reset)

    talk(certificates, test)


def test_a_slow_watch_holds_only_itself(certificates: Certificates) -> None:
    async def test(app: App, peer: Peer) -> None:
        watch = peer.request("/watch")
        peer.stalled.add(watch)
        body = peer.received[watch].body
        await peer.until(lambda: len(body) == frames.DEFAULT_WINDOW)
        assert (await peer.response(peer.request("/"))).headers[":status"] == "200"
        assert app.sent == 6 and not app.push(b"event")
        peer.h2.increment_flow_control_window(1 << 20, watch)
        await peer.until(lambda: len(body) == 1_000_000)
        await peer.response(peer.request("/"))
        assert app.push(b"event")
        await peer.until(lambda: body.endswith(b"xevent"))

    talk(certificates, test)


@pytest.mark.parametrize("how", ["reset", "close"])
def test_a_watch_stops_when_its_client_disconnects(certificates: Certificates, how: str) -> None:
    async def test(app: App, peer: Peer) -> None:
        watch = peer.request("/watch")
        peer.stalled.add(watch)
        await peer.until(lambda: peer.received[watch].body)
        if how == "reset":
            peer.h2.reset_stream(watch, ErrorCode.CANCEL)
            await peer.response(peer.request("/"))
        else:
            peer.writer.transport.abort()
        await app.left.wait()
        assert not app.push(b"event")

    talk(certificates, test)


@pytest.mark.parametrize(
    ("path", "headers", "body", "outcome"),
    [
        ("/half", [], b"", ErrorCode.INTERNAL_ERROR),
        ("/raise", [], b"", "500"),
        ("/header", [], b"", "500"),
        ("/a b", [], b"", "400"),
        ("/ü", [], b"", "400"),
        ("relative", [], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("a", "v" * 300_000)], b"", "431"),
        ("/a\r\nb", [], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("Upper", "case")], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("a b", "c")], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("a", "b\nc: d")], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("upgrade", "SPDY/3.1")], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("a", "b"), (":path", "/other")], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("content-length", "-1")], b"", ErrorCode.PROTOCOL_ERROR),
        ("/", [("content-length", "2"), ("content-length", "3")], b"ab", ErrorCode.PROTOCOL_ERROR),
        ("/", [("content-length", "1")], b"ab", ErrorCode.PROTOCOL_ERROR),
        ("/", [("content-length", "3")], b"ab", ErrorCode.PROTOCOL_ERROR),
        ("/", [("content-length", "3")], b"", ErrorCode.PROTOCOL_ERROR),
    ],
    ids=lambda value: ascii(value)[:30],
)
def test_what_goes_wrong_resets_only_its_own_stream(
    certificates: Certificates, path: str, headers: list[tuple[str, str]], body: bytes, outcome: object
) -> None:
    async def test(app: App, peer: Peer) -> None:
        peer.h2.encoder.encode = lambda fields: Encoder().encode(
            tuple(_texts(fields))
        )  # without Huffman codes
        id = peer.request(path, "POST", *headers, end=not body)
        if body:
            peer.h2.send_data(id, body, end_stream=True)
        received = await peer.response(id)
        assert (received.reset or received.headers[":status"]) == outcome
        assert (await peer.response(peer.request("/"))).headers[":status"] == "200"

    talk(certificates, test)


def _texts(fields: Any) -> Any:
    return ((name.decode("latin-1"), value.decode("latin-1")) for name, value in fields)


def test_cookies_are_joined(certificates: Certificates) -> None:
    async def test(app: App, peer: Peer) -> None:
        received = await peer.response(peer.request("/", "GET", ("cookie", "a=1"), ("cookie", "b=2")))
        assert orjson.loads(received.body)["headers"] == {"host": "api", "cookie": "a=1; b=2"}

    talk(certificates, test)


def test_resets_start_no_more_than_twice_the_streams(certificates: Certificates) -> None:
    async def test(app: App, peer: Peer) -> None:
        for _ in range(50):
            peer.h2.reset_stream(peer.request("/wait"), ErrorCode.CANCEL)
        assert (await peer.response(peer.request("/"))).reset == ErrorCode.REFUSED_STREAM
        app.go.set()
        while (await peer.response(peer.request("/refuse"))).reset:
            pass
        assert app.running == 20 + 1

    talk(certificates, test, max_streams=10)


def test_a_flood_of_pings_closes_the_connection(certificates: Certificates) -> None:
    async def test(app: App, peer: Peer) -> None:
        await peer.response(peer.request("/"))
        peer.writer.write(frames.ping(b"12345678") * 10_000)
        seen = b""
        with contextlib.suppress(OSError):
            while data := await peer.reader.read(1 << 20):
                seen += data
        assert seen.count(b"12345678") < 10_000

    talk(certificates, test)


def test_only_an_idle_connection_is_closed(certificates: Certificates) -> None:
    async def test(app: App, peer: Peer) -> None:
        id = peer.request("/wait")
        asyncio.get_running_loop().call_later(0.7, app.go.set)
        assert (await peer.response(id)).body == b"late"
        await peer.until(lambda: peer.closed)
        assert peer.goaway == ErrorCode.NO_ERROR

    talk(certificates, test, keep_alive=0.5)


async def _frame(peer: Peer, kind: int) -> tuple[int, bytes]:
    """Stream and payload of the next frame of a kind. (After a GOAWAY, the library takes no more frames.)"""
    while True:
        high, low, found, _, id = frames.HEADER.unpack(await peer.reader.readexactly(frames.HEADER_BYTES))
        payload = await peer.reader.readexactly(high << 8 | low)
        if found == kind:
            return id, payload


def test_a_shutdown_loses_no_request(certificates: Certificates) -> None:
    async def serve(app: App, port: asyncio.Future[int], stop: asyncio.Event) -> None:
        async with listening(certificates, app, shutdown_grace=30) as found:
            port.set_result(found)
            await stop.wait()

    async def test() -> None:
        app, port, stop = App(), asyncio.get_running_loop().create_future(), asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(serve(app, port, stop))
            async with connected(certificates, await port) as peer:
                running = peer.request("/wait")
                await peer.response(peer.request("/"))
                stop.set()
                assert frames.parse_goaway((await _frame(peer, frames.GOAWAY))[1])[0] == frames.MAX_WINDOW
                on_its_way = peer.request("/wait")
                pong = frames.ping((await _frame(peer, frames.PING))[1], ack=True)
                peer.writer.write(peer.h2.data_to_send() + pong)
                assert frames.parse_goaway((await _frame(peer, frames.GOAWAY))[1])[0] == on_its_way
                app.go.set()
                responses = {await _frame(peer, frames.DATA) for _ in range(2)}
                assert responses == {(running, b"late"), (on_its_way, b"late")}
                assert await peer.reader.read() == b""

    on_loop(test)


def test_a_served_request_leaves_memory_at_once(certificates: Certificates) -> None:
    class Mark:
        pass

    marks: list[weakref.ref[Mark]] = []

    async def app(scope: Any, receive: Any, send: Any) -> None:
        scope["mark"] = Mark()
        marks.append(weakref.ref(scope["mark"]))
        await respond(send, 200, b"")

    async def test() -> None:
        async with listening(certificates, app) as port, connected(certificates, port) as peer:
            for _ in range(3):
                await peer.response(peer.request("/"))
            assert [each() for each in marks[:2]] == [None, None]

    gc.disable()
    try:
        on_loop(test)
    finally:
        gc.enable()
