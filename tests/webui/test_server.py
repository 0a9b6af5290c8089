"""The servers of the page, asked over loopback."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Awaitable, Callable
from typing import Any

import httpx
import pytest

from hardway.console.server import PAGE as CONSOLE
from hardway.webui import files
from hardway.webui.app import fetch_libraries
from hardway.webui.server import Relay, Static, run
from kubeclient.transport import Target
from tests.support import guards
from tests.support.ports import free_port

Respond = Callable[[bytes], bytes]
LIBRARIES = fetch_libraries()


async def _served(server: Callable[[int], Static], use: Callable[[int], Awaitable[None]]) -> None:
    """Run `use` with the port of the server."""
    ports: asyncio.Queue[int] = asyncio.Queue()

    def serving(port: int) -> Static:
        ports.put_nowait(port)
        return server(port)

    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(run("127.0.0.1", 0, serving))
        await use(await ports.get())
        task.cancel()


def relayed(respond: Respond, ask: Callable[[httpx.AsyncClient], Awaitable[None]]) -> list[bytes]:
    """Run `ask` with a client of a relay whose API responds with `respond`. Returns what the API got."""
    got: list[bytes] = []

    async def api(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        length = int((re.search(rb"content-length: (\d+)", head, re.I) or [b"", b"0"])[1])
        got.append(head + await reader.readexactly(length))
        writer.write(respond(got[-1]))
        writer.close()
        await writer.wait_closed()

    async def everything() -> None:
        async with await asyncio.start_server(api, "127.0.0.1", 0) as upstream:
            target = Target(f"http://127.0.0.1:{upstream.sockets[0].getsockname()[1]}", None, lambda: "mine")

            async def use(port: int) -> None:
                base = f"http://127.0.0.1:{port}"
                async with httpx.AsyncClient(base_url=base, timeout=60) as client:
                    await ask(client)

            await _served(lambda _: Relay(target, guards.of(), LIBRARIES), use)

    asyncio.run(everything())
    return got


def ok(_: bytes) -> bytes:
    return b"HTTP/1.1 201 Created\r\nContent-Length: 5\r\n\r\nhello"


def test_the_relay_explains_why_itself_and_refuses_what_is_no_question() -> None:
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}}

    async def ask(client: httpx.AsyncClient) -> None:
        response = await client.post("/ui/why", json={"objects": [node], "replies": {}, "now": 0})
        assert "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n" in response.json()["needs"]
        for body in (b"", b"[]", b'{"objects": [1], "replies": {}, "now": 0}', b'{"replies": {"a": 1}}'):
            assert (await client.post("/ui/why", content=body)).status_code == 400
        reader, writer = await asyncio.open_connection("127.0.0.1", client.base_url.port)
        writer.write(b"POST /ui/why HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 9000000\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 413 ")
        writer.close()
        await writer.wait_closed()

    assert relayed(ok, ask) == []


def test_the_relay_adds_up_the_resources_of_pods() -> None:
    sidecar = {"restartPolicy": "Always", "resources": {"requests": {"cpu": "100m"}}}
    init = {"resources": {"requests": {"cpu": "500m"}, "limits": {"memory": "1Ki"}}}

    async def ask(client: httpx.AsyncClient) -> None:
        response = await client.post("/ui/totals", json=[{"initContainers": [sidecar, init]}])
        assert response.json() == [{"requests": {"cpu": 0.6}, "limits": {"memory": 1024}}]
        for body in (b"", b"1", b"[1]", b'[{"overhead": {"cpu": "much"}}]', b'[{"overhead": {"cpu": []}}]'):
            assert (await client.post("/ui/totals", content=body)).status_code == 400

    assert relayed(ok, ask) == []


def test_the_relay_reads_manifests_with_the_line_of_each_field() -> None:
    async def ask(client: httpx.AsyncClient) -> None:
        async def read(text: object) -> Any:
            return (await client.post("/ui/manifests", json=text)).json()

        assert await read("\na: 1\na:\n- 1e20") == {
            "objects": [{"value": {"a": [10**20]}, "lines": [2, {"a": [3, [[4]]]}]}],
            "repeated": [{"line": 3, "message": "a: appears twice, first in line 2"}],
        }
        assert (await read("a: 1\nb: c: d"))["invalid"]["line"] == 2
        for body in (b"", b"{}", b"\xff"):
            assert (await client.post("/ui/manifests", content=body)).status_code == 400

    assert relayed(ok, ask) == []


def test_requests_go_to_the_api_as_the_user() -> None:
    async def ask(client: httpx.AsyncClient) -> None:
        response = await client.post("/api/v1/pods", content=b"x" * 300_000)
        assert (response.status_code, response.text) == (201, "hello")
        assert response.headers["content-security-policy"].startswith("sandbox")

    (got,) = relayed(ok, ask)
    assert got.startswith(b"POST /api/v1/pods ") and got.endswith(b"x" * 300_000)
    assert b"Authorization: Bearer mine\r\n" in got


def exchanged(respond: Respond, data: bytes) -> tuple[list[bytes], bytes]:
    """Send bytes to a relay. Returns what the API got, and all that the relay sent back."""
    returned: list[bytes] = []

    async def ask(client: httpx.AsyncClient) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", client.base_url.port)
        writer.write(data)
        returned.append(await reader.read())
        writer.close()
        await writer.wait_closed()

    return relayed(respond, ask), returned[0]


HOST = b"Host: 127.0.0.1\r\n"


def test_headers_keep_their_order_and_get_proper_line_ends() -> None:
    (got,), _ = exchanged(ok, b"GET /a HTTP/1.1\r\n%bAccept: b\nc: d\r\nAccept: a\r\n\r\n" % HOST)
    assert got.startswith(b"GET /a HTTP/1.1\r\n") and got.endswith(b"Accept: b\r\nc: d\r\nAccept: a\r\n\r\n")


@pytest.mark.parametrize(
    "start",
    [
        b"",
        b"GET /",
        b"GET / HTTP/1.1\r\nno colon",
        b"GET / HTTP/1.1\r\n: x",
        b"GET / HTTP/1.1\r\na : x",
        b"GET / HTTP/1.1\r\na: b\rc: d",
        b"GET /\n/x HTTP/1.1",
        b"GET / HTTP/1.1\r\n folded: x",
    ],
)
def test_other_bytes_are_refused(start: bytes) -> None:
    assert exchanged(ok, b"%b\r\n%b\r\n" % (start, HOST)) == ([], b"")


@pytest.mark.parametrize(
    "rest", [b"Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n", b"\r\nhello"]
)
def test_a_body_without_a_length_arrives_whole(rest: bytes) -> None:
    async def ask(client: httpx.AsyncClient) -> None:
        assert (await client.get("/api")).text == "hello"

    assert len(relayed(lambda _: b"HTTP/1.1 200 OK\r\n" + rest, ask)) == 1


def test_bytes_pass_both_ways_after_an_upgrade_and_the_api_sees_the_browser_leave() -> None:
    upgrade, left = b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n", asyncio.Event()

    async def api(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 101 Switching Protocols\r\n%bfirst " % upgrade)
        while data := await reader.read(100):
            writer.write(data)
        writer.close()
        left.set()

    async def use(port: int) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /exec HTTP/1.1\r\n%b%bearly " % (HOST, upgrade))
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
        writer.write(b"late")
        assert await reader.readexactly(16) == b"first early late"
        writer.close()
        await left.wait()

    async def everything() -> None:
        async with await asyncio.start_server(api, "127.0.0.1", 0) as upstream:
            target = Target(f"http://127.0.0.1:{upstream.sockets[0].getsockname()[1]}")
            await _served(lambda _: Relay(target, guards.of(), LIBRARIES), use)

    asyncio.run(everything())


def test_the_page_has_no_secret_and_any_path_gets_a_response() -> None:
    async def ask(client: httpx.AsyncClient) -> None:
        page = await client.get("/ui/")
        assert "<title>Hardway" in page.text and page.headers["set-cookie"].startswith("hardway-page=1;")
        assert (await client.get("/ui/console")).headers["location"] == "http://127.0.0.1:8443/"
        assert (await client.get(f"{client.base_url}//[")).status_code == 201

    assert len(relayed(ok, ask)) == 1


def test_another_account_gets_nothing() -> None:
    async def use(port: int) -> None:
        async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", timeout=60) as client:
            assert [(await client.get(path)).status_code for path in ("/ui/", "/api")] == [403, 403]

    asyncio.run(
        _served(lambda _: Relay(Target("http://127.0.0.1:1"), guards.of(os.geteuid() + 1), LIBRARIES), use)
    )


def test_an_api_that_does_not_respond_is_named_in_the_form_of_its_own_errors() -> None:
    async def use(port: int) -> None:
        async with httpx.AsyncClient(timeout=60) as client:
            response = await client.get(f"http://127.0.0.1:{port}/api")
        assert response.status_code == 502 and response.json()["kind"] == "Status"
        assert nowhere in response.json()["message"]

    nowhere = f"http://127.0.0.1:{free_port()}"
    asyncio.run(_served(lambda _: Relay(Target(nowhere), guards.of(), LIBRARIES), use))


def test_the_server_in_the_cluster_sends_only_the_files_of_the_page() -> None:
    async def use(port: int) -> None:
        async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", timeout=60) as client:
            script = await client.get("/start.js")
            assert script.headers["content-type"].startswith("text/javascript")
            assert script.content == (files.PAGE / "start.js").read_bytes()
            head = await client.head("/")
            assert int(head.headers["content-length"]) > 0 and head.content == b""
            for path in ("/api", "/../files.py", "/%2e%2e/files.py", "/core", "/core/"):
                assert (await client.get(path)).status_code == 404

    asyncio.run(_served(lambda _: Static(LIBRARIES), use))


def test_no_file_of_the_page_makes_markup_from_text() -> None:
    markup = re.compile(
        r"[iI]nnerHTML|outerHTML|insertAdjacentHTML|document\.write|DOMParser|\beval\b|https?://(?!www\.w3\.org)"
    )
    for path in (*files.PAGE.rglob("*.*"), *files.SHARED.rglob("*.*"), *CONSOLE.rglob("*.*")):
        assert markup.findall(path.read_text()) == [], path
