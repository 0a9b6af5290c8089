"""The gateway passes a node's pulls, and nothing else, to the machine's registry that the user has named."""

import asyncio
from collections.abc import Iterator
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import httpx
import pytest

from deploy.gateway import hosting, machineregistries
from tests.support.ports import free_port

Seen = list[tuple[str, str | None]]


@pytest.fixture
def registry() -> Iterator[tuple[int, Seen]]:
    """The port of a registry that asks for a login, and the path and credentials of each request."""
    seen: Seen = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            seen.append((self.path, self.headers["Authorization"]))
            self.send_response(401)
            self.send_header("WWW-Authenticate", "Basic")
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=[0.01]).start()
        yield server.server_port, seen
        server.shutdown()


def ask(port: int, method: str, path: str) -> httpx.Response:
    async def run() -> httpx.Response:
        transport = httpx.ASGITransport(partial(machineregistries.relay, port))
        async with httpx.AsyncClient(transport=transport) as client:
            return await client.request(
                method, f"http://localhost{path}", headers={"Authorization": "Basic a"}
            )

    return asyncio.run(run())


@pytest.mark.parametrize("path", ["/v2/", "/v2/team/a.b/manifests/v1.0", "/v2/app/blobs/sha256:00"])
def test_a_pull_and_its_login_pass(path: str, registry: tuple[int, Seen]) -> None:
    response = ask(registry[0], "GET", path)
    assert (response.status_code, response.headers["WWW-Authenticate"]) == (401, "Basic")
    assert registry[1] == [(path, "Basic a")]


@pytest.mark.parametrize(
    "line",
    [
        "PUT /v2/a/manifests/1",
        "DELETE /v2/a/manifests/1",
        "GET /",
        "GET /v2/_catalog",
        "GET /v2/%2e%2e/blobs/a",
    ],
)
def test_no_other_request_reaches_the_machine(line: str, registry: tuple[int, Seen]) -> None:
    assert ask(registry[0], *line.split()).status_code == 405 and not registry[1]


def test_a_registry_that_has_stopped_is_named() -> None:
    response = ask(port := free_port(), "GET", "/v2/")
    assert response.status_code == 503 and f"port {port}" in response.text


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ('host: "localhost:5001"\nhelp: "https://example.test"\n', {5001}),
        ("help: a\r\nhost: 127.0.0.1:5002\r\n", {5002}),
        ('{"help": "a", "host": "localhost:5003"}', {5003}),
        ('host: "example.test:5001"\nhostFromClusterNetwork: "localhost:22"', set()),
        ('# host: "localhost:5001"', set()),
        ('# old, host: "localhost:5001"', set()),
        ('host: "localhost:${port}"', set()),
        ("[", set()),
    ],
)
def test_only_a_host_on_localhost_is_advertised(text: str, ports: set[int]) -> None:
    assert machineregistries.advertised_ports([{"data": {hosting.KEY: text}}, {}]) == ports
