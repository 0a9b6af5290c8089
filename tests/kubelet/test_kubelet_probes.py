"""Probes: thresholds, and the requests of each type."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import grpc.aio
import pytest

from componentbase.grpcwire.server import Server, Unary
from kubelet.cri.fake import FakeRuntime
from kubelet.sync.images import pull_policy
from kubelet.sync.prober import Outcome, act, port_number
from kubelet.sync.probeworkers import ProbeCounter, counter_for
from tests.kubelet.builders import container


def results(counter: ProbeCounter, responses: str) -> str:
    """The result after each outcome (+ or -). ? means that there is none yet."""
    out = ""
    for response in responses:
        counter.record(response == "+")
        out += {None: "?", True: "+", False: "-"}[counter.result]
    return out


@pytest.mark.parametrize(
    ("probe", "responses", "expected"),
    [
        ({}, "+---+", "+++-+"),
        ({"failureThreshold": 1}, "-+-", "-+-"),
        ({"successThreshold": 2}, "++-+---++", "?+++++--+"),
        ({}, "--+--+---", "??++++++-"),
    ],
)
def test_a_result_needs_its_threshold_in_a_row(probe: dict[str, Any], responses: str, expected: str) -> None:
    assert results(counter_for(probe), responses) == expected


def test_record_returns_when_the_result_changed() -> None:
    counter = counter_for({"failureThreshold": 2})
    assert [counter.record(ok) for ok in (True, True, False, False, False)] == [
        True,
        False,
        False,
        True,
        False,
    ]


def test_ports_by_number_and_name() -> None:
    made = container(ports=[{"name": "http", "containerPort": 8080}])
    assert [port_number(made, port) for port in (80, "http")] == [80, 8080]
    for bad in ("absent", "81", 0, 70000):
        with pytest.raises(ValueError, match=r'port ".*" not found|invalid port number'):
            port_number(made, bad)


Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


def http_outcome(response: bytes, action: dict[str, Any] | None = None) -> tuple[Outcome, bytes]:
    """Probe a server that gives one response. Returns the result and the received request."""

    async def scenario() -> tuple[Outcome, bytes]:
        requested: list[bytes] = []

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            requested.append(await reader.readuntil(b"\r\n\r\n"))
            writer.write(response)
            writer.close()

        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        async with server:
            port = server.sockets[0].getsockname()[1]
            wanted = {"httpGet": {"port": port, "path": "/ok", **(action or {})}}
            outcome = await act(FakeRuntime(lambda: 0.0), container(), "", "127.0.0.1", wanted, 2.0)
        return outcome, requested[0]

    return asyncio.run(scenario())


@pytest.mark.parametrize(("code", "ok"), [(200, True), (302, True), (399, True), (400, False), (500, False)])
def test_http_probe_by_status(code: int, ok: bool) -> None:
    outcome, requested = http_outcome(f"HTTP/1.1 {code} X\r\nContent-Length: 0\r\n\r\n".encode())
    assert outcome.ok is ok
    assert requested.startswith(b"GET /ok HTTP/1.1\r\n")
    assert b"User-Agent: kube-probe/" in requested


def test_http_probe_sends_the_headers_it_was_given() -> None:
    _, requested = http_outcome(
        b"HTTP/1.1 200 OK\r\n\r\n", {"httpHeaders": [{"name": "Host", "value": "me"}]}
    )
    assert b"Host: me\r\n" in requested
    assert requested.count(b"Host:") == 1


def test_http_probe_survives_nonsense() -> None:
    assert http_outcome(b"\r\n")[0] == Outcome(False, "malformed HTTP response")


@pytest.mark.parametrize(
    "response", [b"HTTP/1.0 200 OK\n\n", b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\n\r\n"]
)
def test_http_probe_accepts_bare_line_feeds_and_skips_interim_responses(response: bytes) -> None:
    assert http_outcome(response)[0].ok


@pytest.mark.parametrize("response", [b"", b"HTTP/1.1 200 OK\r\n"])
def test_http_probe_reports_a_connection_that_ends_before_the_response(response: bytes) -> None:
    outcome, _ = http_outcome(response)
    assert outcome.ok is False and outcome.detail.endswith('/ok": EOF')


@pytest.mark.parametrize(
    ("path", "target"),
    [
        ("", b"/"),
        ("ok", b"/ok"),
        ("/a b?c=d e&f=%20#part", b"/a%20b?c=d%20e&f=%20"),
        ("/\u00e4/%C3%A4", b"/%C3%A4/%C3%A4"),
        ("/x HTTP/1.1\r\nHost: a\r\n\r\nPOST /y?z", b"/x%20HTTP/1.1%0D%0AHost:%20a%0D%0A%0D%0APOST%20/y%3Fz"),
        ("/100%", b"/100%25"),
    ],
)
def test_a_path_stays_one_path(path: str, target: bytes) -> None:
    _, requested = http_outcome(b"HTTP/1.1 200 OK\r\n\r\n", {"path": path})
    assert requested.split(b"\r\n")[0] == b"GET " + target + b" HTTP/1.1"


@pytest.mark.parametrize(
    ("name", "value"), [("A\r\nB", "x"), ("A B", "x"), ("", "x"), ("A", "x\r\nB: y"), ("A", "x\0")]
)
def test_a_header_that_is_none_is_refused(name: str, value: str) -> None:
    action = {"httpGet": {"port": 1, "httpHeaders": [{"name": name, "value": value}]}}
    outcome = asyncio.run(act(FakeRuntime(lambda: 0.0), container(), "", "127.0.0.1", action, 2.0))
    assert outcome.ok is False
    assert outcome.detail.startswith("invalid header field")


def redirects(responses: dict[str, str], code: int = 500) -> tuple[Outcome, list[str]]:
    """Probe a server that redirects from `path` to `location` and returns `code` elsewhere.

    Returns the requests.
    """

    async def scenario() -> tuple[Outcome, list[str]]:
        requested: list[str] = []

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
            requested.append(path)
            to = responses.get(path, "").format(port=port)
            writer.write(f"HTTP/1.1 {302 if to else code} X\r\nA: b\r\nLocation: {to}\r\n\r\n".encode())
            writer.close()

        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        async with server:
            port = server.sockets[0].getsockname()[1]
            wanted = {"httpGet": {"port": port}}
            outcome = await act(FakeRuntime(lambda: 0.0), container(), "", "127.0.0.1", wanted, 2.0)
        return outcome, requested

    return asyncio.run(scenario())


def test_a_redirect_is_checked_by_where_it_ends() -> None:
    assert redirects({"/": "login"}) == (
        Outcome(False, "HTTP probe failed with statuscode: 500"),
        ["/", "/login"],
    )
    outcome, requested = redirects({"/": "http://127.0.0.1:{port}/a?b=c"}, 200)
    assert (outcome.ok, requested) == (True, ["/", "/a?b=c"])


def test_a_redirect_to_another_host_is_not_followed() -> None:
    outcome, requested = redirects({"/": "http://elsewhere.example/"})
    assert (outcome.ok, requested) == (True, ["/"])


def test_a_redirect_that_is_not_followed_is_a_warning() -> None:
    response = b"HTTP/1.1 302 Found\r\nLocation: http://elsewhere.invalid/\r\nContent-Length: 5\r\n\r\nFound"
    outcome, _ = http_outcome(response)
    assert (outcome.ok, outcome.warning) == (True, "Probe terminated redirects, Response body: Found")


def test_redirects_come_to_an_end() -> None:
    outcome, requested = redirects({"/": "/"})
    assert (outcome, len(requested)) == (Outcome(False, "stopped after 10 redirects"), 10)


def test_tcp_probe_of_a_closed_port_and_of_an_unknown_handler() -> None:
    async def probe(action: dict[str, Any]) -> Outcome:
        return await act(FakeRuntime(lambda: 0.0), container(), "", "127.0.0.1", action, 2.0)

    assert asyncio.run(probe({"tcpSocket": {"port": 1}})).ok is False
    assert asyncio.run(probe({"dance": {}})) == Outcome(False, "handler ['dance'] is not supported")


@pytest.mark.slow
def test_a_grpc_probe_names_its_service_and_uses_no_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("grpc_proxy", "http://127.0.0.1:1")
    monkeypatch.setenv("no_grpc_proxy", "example.org")
    requested: list[bytes] = []

    async def check(request: bytes, _: object) -> bytes:
        requested.append(request)
        return b"\x08\x01"

    async def probe() -> Outcome:
        async with (
            grpc.aio.insecure_channel("unix:unused"),  # as in a kubelet, the probe's is not the last channel
            Server({"/grpc.health.v1.Health/Check": Unary(check)}) as server,
        ):
            action = {"grpc": {"port": await server.listen("127.0.0.1", 0), "service": "s" * 300}}
            return await act(FakeRuntime(lambda: 0.0), container(), "", "127.0.0.1", action, 10.0)

    assert asyncio.run(probe()).ok
    assert requested == [b"\x0a\xac\x02" + b"s" * 300]


def test_a_container_that_cannot_be_probed_gives_no_result() -> None:
    outcome = asyncio.run(
        act(FakeRuntime(lambda: 0.0), container(), "gone", "", {"exec": {"command": ["true"]}}, 1.0)
    )
    assert outcome.ok is None


@pytest.mark.parametrize(
    ("image", "policy"),
    [("a", "Always"), ("a:latest", "Always"), ("a:1", "IfNotPresent"), ("h:5000/a:1", "IfNotPresent")],
)
def test_default_pull_policy(image: str, policy: str) -> None:
    assert pull_policy({"image": image}) == policy
