"""The class nginx has the default limits of ingress-nginx, which are those of nginx itself."""

from __future__ import annotations

import contextlib
import http.client
import socket
import subprocess
from typing import Any

import pytest

from apimachinery.objects import Object
from controllers.ingress import config
from tests.ingress import make, realnginx
from tests.ingress.running import Served

pytestmark = pytest.mark.slow

MEGABYTE = 2**20
# The method, the path, the headers, the body, and the status in the class nginx. Other classes give 200.
REQUESTS: dict[str, tuple[str, str, dict[str, str], Any, int]] = {
    "largest body": ("POST", "/", {}, bytes(MEGABYTE), 200),
    "large body": ("POST", "/", {}, bytes(MEGABYTE + 1), 413),
    "largest body in chunks": ("POST", "/", {}, [bytes(1024)] * 1024, 200),
    "large body in chunks": ("POST", "/", {}, [bytes(1024)] * 1024 + [b"x"], 413),
    "long cookie": ("GET", "/", {"Cookie": "x" * 8000}, None, 200),
    "too long cookie": ("GET", "/", {"Cookie": "x" * 10_000}, None, 400),
    "many headers": ("GET", "/", {f"H{n}": "x" * 1000 for n in range(25)}, None, 200),
    "too many headers": ("GET", "/", {f"H{n}": "x" * 1000 for n in range(40)}, None, 400),
    "long query": ("GET", "/?" + "x" * 8100, {}, None, 200),
    "too long query": ("GET", "/?" + "x" * 8200, {}, None, 414),
    "large response headers": ("GET", "/", {"X-Padding": "3800"}, None, 200),
    "too large response headers": ("GET", "/", {"X-Padding": "6000"}, None, 502),
}


def web(kind: str = "nginx", **annotations: str) -> Object:
    return make.annotated(
        make.ingress("web", ("x", "Prefix", "/", "a"), ingressClassName=kind), **annotations
    )


def status(port: int, name: str) -> int:
    method, path, headers, body, _ = REQUESTS[name]
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request(method, path, body, {"Host": "x", **headers})
        return connection.getresponse().status


def statuses(port: int) -> dict[str, int]:
    return {name: status(port, name) for name in REQUESTS}


def test_only_the_class_nginx_has_the_limits(served: Served) -> None:
    served.serve(web())
    assert statuses(served.ports[80]) == {name: row[-1] for name, row in REQUESTS.items()}
    assert served.request("http://x/", "TRACE").status == 405
    served.serve(web("hardway"))
    assert statuses(served.ports[80]) == dict.fromkeys(REQUESTS, 200)


@pytest.mark.slow
@pytest.mark.needs("nginx")
def test_the_real_nginx_has_the_same_limits(served: Served) -> None:
    with realnginx.running([web(configuration_snippet="proxy_buffer_size 4k;")], served.apps) as port:
        assert port and statuses(port) == {name: row[-1] for name, row in REQUESTS.items()}


def test_annotations_lift_the_limits(served: Served) -> None:
    served.serve(web(proxy_body_size="0", proxy_buffer_size="16k"))
    lifted = ("large body", "large body in chunks", "too large response headers")
    assert [status(served.ports[80], name) for name in lifted] == [200, 200, 200]


def test_a_pod_never_gets_the_end_of_a_body_that_is_too_large(served: Served) -> None:
    with socket.create_server(("127.0.0.1", 0)) as pod:
        served.serve(web(proxy_body_size="40k"), make.slice_of("a", pod.getsockname()[1], "127.0.0.1"))
        response = served.request("http://x/", "POST", [b"x" * 50_000] * 4)
        with pod.accept()[0] as connection, contextlib.suppress(ConnectionResetError):
            received = connection.makefile("rb").read()
            assert received.count(b"x") <= 41_000 and not received.endswith(b"\r\n0\r\n\r\n")
    assert response.status == 413


@pytest.mark.needs("curl")
@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_a_client_that_streams_a_large_body_gets_the_413(served: Served, version: str) -> None:
    ingress = web()
    ingress["spec"]["tls"] = [{"hosts": ["x"], "secretName": "x"}]
    served.serve(ingress, make.secret("x"))
    argv = ["curl", "-sSk", "--noproxy", "*", "--connect-to", f"::127.0.0.1:{served.ports[443]}", version]
    argv += ["-T", "-", "-w", "%{http_code}", "https://x/"]
    done = subprocess.run(argv, input=bytes(10 * MEGABYTE), capture_output=True, timeout=60, check=False)
    assert done.stdout == b"413: the body is too large\n413", done.stderr


def test_the_headers_of_ingress_nginx(served: Served) -> None:
    ingress = web(ssl_redirect="false")
    ingress["spec"]["tls"] = [{"hosts": ["x"], "secretName": "x"}]
    served.serve(ingress, make.secret("x"))
    plain, secure = served.request("http://x/"), served.request("https://x/", **{"X-Request-ID": "mine"})
    assert len(plain.echoed["headers"]["x-request-id"][0]) == 32
    assert secure.echoed["headers"]["x-request-id"] == ["mine"]
    assert (plain.headers["Server"], plain.headers["Strict-Transport-Security"]) == (None, None)
    assert secure.headers["Strict-Transport-Security"] == "max-age=31536000; includeSubDomains"


@pytest.mark.parametrize(
    ("annotations", "milliseconds"),
    [({}, 60_000), ({"proxy_read_timeout": "5"}, 5000), ({"proxy_read_timeout": "600s"}, 60_000)],
)
def test_the_read_timeout_also_ends_an_idle_websocket(annotations: dict[str, str], milliseconds: int) -> None:
    plan = make.planned([web(**annotations)])
    text = config.render(plan.frontends, plan.endpoints, config.Settings("/x")).text
    assert f"timeout server {milliseconds}ms\n    timeout tunnel {milliseconds}ms\n" in text
