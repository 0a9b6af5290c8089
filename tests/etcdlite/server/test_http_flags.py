"""The flags that move or restrict a member's HTTP. The real etcd gives the same results."""

from __future__ import annotations

import contextlib
from pathlib import Path

import httpx
import pytest

from tests.etcdlite.server.members import member, running
from tests.etcdlite.server.store import Store
from tests.support.ports import free_port

pytestmark = pytest.mark.parametrize(
    "kind",
    [
        pytest.param("etcdlite", marks=pytest.mark.medium),
        pytest.param("etcd", marks=[pytest.mark.slow, pytest.mark.needs("etcd>=3.5")]),
    ],
)


def status(method: str, url: str, **headers: str) -> int | None:
    """Send a request, and return its status; None if the port does not speak HTTP/1.1."""
    with contextlib.suppress(httpx.RemoteProtocolError, httpx.ReadError):
        response = httpx.request(method, url, headers=headers, trust_env=False, verify=False, timeout=60)
        return response.status_code
    return None


def test_http_moves_to_its_own_port(kind: str, tmp_path: Path) -> None:
    http_url = f"http://127.0.0.1:{free_port()}"
    with (
        running(kind, tmp_path, extra=[f"--listen-client-http-urls={http_url}"]) as one,
        Store(one.client_url),  # it writes by gRPC
    ):
        assert status("POST", f"{http_url}/v3/maintenance/status") == 200
        assert status("GET", f"{http_url}/health") == 200
        assert status("GET", f"{one.client_url}/health") is None


def test_the_gateway_can_be_turned_off(kind: str, tmp_path: Path) -> None:
    with running(kind, tmp_path, extra=["--enable-grpc-gateway=false"]) as one:
        assert status("POST", f"{one.client_url}/v3/maintenance/status") == 404
        assert status("POST", f"{one.client_url}/v2/keys/a") == 404
        assert status("GET", f"{one.client_url}/debug/vars") == 200


def test_without_tls_only_listed_hosts_are_served(kind: str, tmp_path: Path) -> None:
    """A web page can point its own name at the loopback, but it cannot change the header Host."""
    plain_url, tls_url = f"http://127.0.0.1:{free_port()}", f"https://127.0.0.1:{free_port()}"
    flags = ["--host-whitelist=a.test,::1", "--auto-tls", f"--listen-client-urls={plain_url},{tls_url}"]
    expected = {"a.test": 200, "a.test:1": 200, "[::1]:1": 200, "b.test": 421, "a.test.b.test": 421, "[": 421}
    one = member(kind, tmp_path, extra=flags)
    one.client_url = tls_url
    with one.running():
        one.wait_ready()
        assert status("GET", f"{tls_url}/version", host="b.test") == 200
        assert {host: status("GET", f"{plain_url}/version", host=host) for host in expected} == expected
        assert status("POST", f"{plain_url}/v3/maintenance/status", host="b.test") == 421
