"""Every response passes the whole chain, whoever writes it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from apiserver import options
from apiserver.request.message import AnyResponse, Request, Stream
from apiserver.rest.resources import Resources
from tests.apiserver.harness import CONFIG_MAPS, Harness, run

FLOW = ("x-kubernetes-pf-flowschema-uid", "x-kubernetes-pf-prioritylevel-uid")
RESPONSES = [
    ("GET", CONFIG_MAPS, 200),
    ("GET", f"{CONFIG_MAPS}/absent", 404),
    ("GET", "/", 200),
    ("GET", "/api", 200),
    ("GET", "/apis/", 200),
    ("GET", "/apis/apps/v1", 200),
    ("POST", "/apis/apps/v1", 405),
    ("GET", "/apis/apps/v9", 404),
    ("GET", "/apis/no.such.group", 404),
    ("GET", "/version", 200),
    ("GET", "/version/", 200),
    ("POST", "/version", 404),
    ("GET", "/readyz", 200),
    ("HEAD", "/livez/ping", 200),
    ("GET", "/livezz", 404),
    ("GET", "/metrics", 200),
    ("GET", "/metrics/slis", 200),
    ("GET", "/statusz", 200),
    ("GET", "/openapi/v3/apis/policy/v1", 200),
    ("GET", "/openapi/v3/apis/absent/v1", 404),
    ("GET", "/docs", 404),
    ("TRACE", "/readyz", 404),
]


def test_every_response_has_the_headers_of_the_chain() -> None:
    async def test(api: Harness) -> None:
        for method, path, status in RESPONSES:
            response = await api.call(method, path, headers={"audit-id": "mine"})
            assert (response.status_code, response.headers.get("audit-id")) == (status, "mine"), (
                method,
                path,
            )
            assert all(name in response.headers for name in (*FLOW, "cache-control")), (method, path)
        for path, user, status in [(f"{CONFIG_MAPS}/a%2Fb", "", 404), ("/metrics", "nobody", 403)]:
            response = await api.call("GET", path, user=user)
            assert response.status_code == response.json()["code"] == status and response.headers["audit-id"]

    run(test)


def test_a_response_that_fails_after_its_start_is_not_completed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def chunks() -> AsyncIterator[bytes]:
        yield b"half"
        raise RuntimeError("broken")

    async def broken(self: Resources, request: Request) -> AnyResponse:
        return Stream(chunks())

    async def test(api: Harness) -> None:
        sent = []

        async def send(message: object) -> None:
            sent.append(message)

        monkeypatch.setattr(Resources, "__call__", broken)
        scope = {"type": "http", "method": "GET", "path": CONFIG_MAPS, "raw_path": CONFIG_MAPS.encode()}
        await api.server.app({**scope, "query_string": b"", "headers": []}, asyncio.Queue().get, send)
        assert sent[-1] == {"type": "http.response.body", "body": b"half", "more_body": True}

    run(test)


@pytest.mark.parametrize(
    ("directives", "header"), [("", None), ("max-age=60,includeSubDomains", "max-age=60; includeSubDomains")]
)
def test_strict_transport_security(directives: str, header: str | None) -> None:
    async def test(api: Harness) -> None:
        for method, path, _ in RESPONSES:
            response = await api.call(method, path)
            assert response.headers.get("strict-transport-security") == header, (method, path)

    run(test, f"--strict-transport-security-directives={directives}")


@pytest.mark.parametrize("directive", ["max-age", "max-age=soon", "subdomains"])
def test_an_unknown_directive_is_refused(directive: str) -> None:
    flags = ["--etcd-servers=http://127.0.0.1:1", f"--strict-transport-security-directives={directive}"]
    [flaw] = options.check(options.parse(flags))
    assert flaw.startswith("--strict-transport-security-directives")
