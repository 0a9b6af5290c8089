"""pods/proxy and services/proxy, with an HTTP server on loopback in place of the pod."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any

import pytest

from apimachinery.errors import StatusError
from apiserver.registry import backends
from apiserver.rest.kubelet import split_name
from apiserver.rest.linkrewriting import Front, rewritten
from tests.apiserver.harness import DEFAULT_ACCOUNT, PODS, Harness, harness, pod
from tests.support.ports import free_port

pytestmark = pytest.mark.medium

BASE = "/api/v1/namespaces/default"
NODES = "/api/v1/nodes"
Requests = list[bytes]
TEA = b"HTTP/1.1 418 X\r\ncontent-type: text/tea\r\ncontent-length: 3\r\n\r\ntea"


@contextlib.asynccontextmanager
async def backend(response: bytes = TEA) -> AsyncIterator[tuple[int, Requests]]:
    seen: Requests = []

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        seen.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(response)
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0)
    async with server:
        yield server.sockets[0].getsockname()[1], seen


def with_backend(
    test: Callable[[Harness, int, Requests], Coroutine[Any, Any, None]], response: bytes = TEA
) -> None:
    async def main() -> None:
        async with backend(response) as (port, seen), harness() as api:
            await api.ok("POST", f"{BASE}/serviceaccounts", DEFAULT_ACCOUNT)
            await test(api, port, seen)

    asyncio.run(main())


@pytest.fixture
def loopback(monkeypatch: pytest.MonkeyPatch) -> None:
    """Allow loopback addresses, where the test's servers listen. Otherwise the proxy refuses them."""
    monkeypatch.setattr(backends, "routable", bool)


@pytest.mark.usefixtures("loopback")
def test_a_pod_is_reached_at_its_address() -> None:
    async def body(api: Harness, port: int, seen: Requests) -> None:
        sent = pod("p", node="n1")
        sent["spec"]["containers"][0]["ports"] = [{"containerPort": port, "name": "web"}]
        made = await api.ok("POST", PODS, sent)
        refused = await api.fails(400, "BadRequest", "GET", f"{PODS}/p/proxy/x")
        assert refused["message"] == "address not allowed"
        made["status"] = {"phase": "Running", "podIP": "127.0.0.1", "podIPs": [{"ip": "127.0.0.1"}]}
        await api.ok("PUT", f"{PODS}/p/status", made)
        await api.ok("GET", f"{PODS}/p")
        for name in ("p", f"p:{port}", "p:web"):
            secret = {"authorization": "Bearer secret"}
            response = await api.call("GET", f"{PODS}/{name}/proxy/a/b?c=d", headers=secret)
            assert (response.status_code, response.text) == (418, "tea")
            assert seen[-1].startswith(b"GET /a/b?c=d HTTP/1.1\r\n") and b"secret" not in seen[-1]
        await api.fails(403, "Forbidden", "GET", f"{PODS}/p/proxy/", user="nobody")

    with_backend(body)


def test_a_service_is_reached_at_an_endpoint() -> None:
    async def body(api: Harness, port: int, seen: Requests) -> None:
        spec = {"ports": [{"port": 80, "name": "http"}]}
        service = {"kind": "Service", "apiVersion": "v1", "metadata": {"name": "web"}, "spec": spec}
        await api.ok("POST", f"{BASE}/services", service)
        path = f"{BASE}/services/web/proxy/x"
        status = await api.fails(503, "ServiceUnavailable", "GET", path)
        assert status["message"] == 'no endpoints available for service "web"'
        await api.serve_locally("web", port, "http")
        for name in ("web", "web:http", "web:80", "http:web:http"):
            assert (await api.call("POST", f"{BASE}/services/{name}/proxy/x", {})).status_code == 418
        assert len(seen) == 4
        await api.fails(503, "ServiceUnavailable", "GET", f"{BASE}/services/web:81/proxy/x")

    with_backend(body)


def test_names() -> None:
    assert split_name("a") == ("http", "a", "")
    assert split_name("https:a:b") == ("https", "a", "b")
    assert split_name(":a:1") == ("http", "a", "1")
    with pytest.raises(StatusError):
        split_name("ftp:a:1")


@pytest.mark.parametrize("address", ["127.0.0.1", "169.254.1.1", "::1", "fe80::1", "224.0.0.1", "0.0.0.0"])
def test_a_pod_cannot_lead_the_server_to_its_own_machine(address: str) -> None:
    async def body(api: Harness, port: int, seen: Requests) -> None:
        made = await api.ok("POST", PODS, pod("p", node="n1"))
        made["status"] = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]}
        await api.ok("PUT", f"{PODS}/p/status", made)
        await api.server.registry.reader.reach("")
        refused = await api.fails(400, "BadRequest", "GET", f"{PODS}/p:{port}/proxy/x")
        assert refused["message"] == "address not allowed" and not seen

    with_backend(body)


@pytest.mark.usefixtures("loopback")
def test_a_browser_finds_its_way() -> None:
    response = (
        b"HTTP/1.1 302 X\r\nlocation: /login\r\nset-cookie: a=1\r\nset-cookie: b=2\r\n"
        b"content-length: 0\r\n\r\n"
    )

    async def body(api: Harness, port: int, seen: Requests) -> None:
        made = await api.ok("POST", PODS, pod("p", node="n1"))
        made["status"] = {"phase": "Running", "podIP": "127.0.0.1", "podIPs": [{"ip": "127.0.0.1"}]}
        await api.ok("PUT", f"{PODS}/p/status", made)
        await api.server.registry.reader.reach("")
        path = f"{PODS}/p:{port}/proxy"
        root = await api.call("GET", f"{path}?a=b")
        assert (root.status_code, root.headers["location"]) == (301, f"{path}/?a=b") and not seen
        moved = await api.call("GET", f"{path}/a%20b%2Fc")
        assert seen[-1].startswith(b"GET /a%20b%2Fc HTTP/1.1\r\n")
        assert (moved.status_code, moved.headers["location"]) == (302, f"{path}/login")
        assert moved.headers.get_list("set-cookie") == ["a=1", "b=2"]

    with_backend(body, response)


def test_links_of_a_page_lead_through_the_proxy() -> None:
    page = (
        b'<!DOCTYPE html><a href="/x?a=1&amp;b=2" id=1>\xe4 &amp; &#65;</a><img src=/i.png><a href="rel">'
        b'<a href="https://else.test/x"><script>if (a < b) "/x"</script><br/><!-- /x --></html>'
    )
    wanted = (
        b'<!DOCTYPE html><a href="/p/proxy/x?a=1&amp;b=2" id=1>\xe4 &amp; &#65;</a><img src="/p/proxy/i.png">'
        b'<a href="rel"><a href="https://else.test/x"><script>if (a < b) "/x"</script><br/><!-- /x --></html>'
    )

    async def pieces(size: int) -> AsyncIterator[bytes]:
        for at in range(0, len(page), size):
            yield page[at : at + size]

    async def main() -> None:
        for size in (1, 7, 1000):
            made = [piece async for piece in rewritten(pieces(size), Front("/p/proxy", frozenset()))]
            assert b"".join(made) == wanted

    asyncio.run(main())


def test_a_closed_port_is_named_in_the_words_of_go() -> None:
    async def body(api: Harness, _port: int, _seen: Requests) -> None:
        spec = {"ports": [{"port": 80, "name": "http"}]}
        service = {"kind": "Service", "apiVersion": "v1", "metadata": {"name": "web"}, "spec": spec}
        await api.ok("POST", f"{BASE}/services", service)
        closed = free_port()
        await api.serve_locally("web", closed, "http")
        status = await api.fails(503, "ServiceUnavailable", "GET", f"{BASE}/services/web/proxy/x")
        assert status["message"].endswith(f"dial tcp 127.0.0.1:{closed}: connect: connection refused")

    with_backend(body)


def test_a_node_cannot_lead_the_proxy_to_the_servers_machine() -> None:
    async def body(api: Harness, port: int, seen: Requests) -> None:
        for name, kind, address in (("a", "InternalIP", "127.0.0.1"), ("b", "Hostname", "localhost")):
            status = {
                "addresses": [{"type": kind, "address": address}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
            }
            await api.ok("POST", NODES, {"metadata": {"name": name}, "status": status})
            await api.ok("GET", NODES)
            for target in (name, f"{name}:{port}"):
                refused = await api.fails(400, "BadRequest", "GET", f"{NODES}/{target}/proxy/x")
                assert refused["message"] == "address not allowed" and not seen

    with_backend(body)
