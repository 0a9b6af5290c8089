"""Each flag of the metrics server has its effect. See `tests/support/wholedaemon`."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import httpx
import pytest

from componentbase import secureport, tlsutil
from componentbase.health import respond
from kubeclient.resources import CONFIGMAPS, ENDPOINTSLICES, NODES, SERVICES
from metricsserver import app
from tests.support.polling import poll_async
from tests.support.ports import free_port
from tests.support.wholedaemon import clients, shared
from tests.support.wholedaemon.api import gaps
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
SHARED = (*shared.LOGGING, shared.kubeconfig, shared.tls)
Scrapes = list[tuple[float, str]]


@pytest.fixture
def daemon(tmp_path: Path) -> Daemon:
    made = Daemon(app.main, tmp_path)
    made.flags += [f"--kubeconfig={made.files.kubeconfig()}", "--bind-address=127.0.0.1", "--secure-port=0"]
    made.api.put(CONFIGMAPS, {"metadata": {"name": app.AUTHENTICATION, "namespace": "kube-system"}})
    return made


@pytest.fixture
def scrapes(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> Scrapes:
    """The times and addresses of the requests to a kubelet. Without sockets, time passes at once."""
    found: Scrapes = []

    async def kubelet(_: object, request: httpx.Request) -> httpx.Response:
        found.append((time.monotonic(), request.url.netloc.decode()))
        await asyncio.sleep(5 if request.url.port == 9999 else 0)
        values = {"node_cpu_usage_seconds_total": time.monotonic(), "node_memory_working_set_bytes": 1}
        lines = (f"{name} {value + 1} {int(time.time() * 1000)}\n" for name, value in values.items())
        return httpx.Response(200, text="".join(lines))

    monkeypatch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", kubelet)
    monkeypatch.setattr(secureport, "serve", lambda *_, **__: asyncio.Event().wait())
    add_node(daemon, InternalIP="127.0.0.1", ExternalIP="127.0.0.2")
    return found


def add_node(daemon: Daemon, **addresses: str) -> None:
    status = {
        "addresses": [{"type": kind, "address": address} for kind, address in addresses.items()],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 4321}},
    }
    daemon.api.put(NODES, {"metadata": {"name": "worker-0"}, "status": status})


@pytest.mark.parametrize("check", SHARED)
def test_shared_flags(check: Callable[[Daemon], None], daemon: Daemon) -> None:
    check(daemon)


@pytest.mark.parametrize(
    ("flag", "address"),
    [
        ("--kubelet-port=1234", "127.0.0.1:1234"),
        ("--kubelet-use-node-status-port=true", "127.0.0.1:4321"),
        ("--kubelet-preferred-address-types=ExternalIP", "127.0.0.2:10250"),
    ],
)
def test_the_address_of_a_kubelet(flag: str, address: str, daemon: Daemon, scrapes: Scrapes) -> None:
    daemon.run_for(1, flag)
    assert [each for _, each in scrapes] == [address]


def test_the_resolution_is_the_time_between_scrapes(daemon: Daemon, scrapes: Scrapes) -> None:
    daemon.run_for(200, "--metric-resolution=77s")
    assert gaps(at for at, _ in scrapes)[1:] == pytest.approx([77, 77], abs=0.2)
    assert daemon.api.times("GET", "/pods")


def test_a_slow_kubelet_times_out(daemon: Daemon, scrapes: Scrapes) -> None:
    daemon.run_for(6, "--kubelet-port=9999", "--kubelet-request-timeout=3s")
    assert "no result within 3s" in daemon.log


def test_the_leader_scrapes_and_publishes_its_address(daemon: Daemon, scrapes: Scrapes) -> None:
    daemon.flags += ["--bind-address=192.0.2.1", "--secure-port=4443"]
    daemon.api.put(SERVICES, {"metadata": {"name": "my-lease", "namespace": "my-namespace"}, "spec": {}})
    shared.lease_timers(daemon)
    (published,) = daemon.api.all(ENDPOINTSLICES, "my-namespace")
    assert (published["endpoints"][0]["addresses"], published["ports"][0]["port"]) == (["192.0.2.1"], 4443)
    assert scrapes


@contextlib.asynccontextmanager
async def tls_kubelet(daemon: Daemon, port: int) -> AsyncIterator[list[str]]:
    """Yields the names in the client certificates of its requests."""
    users: list[str] = []

    async def kubelet(scope: Any, _: Any, send: Any) -> None:
        certificate = scope["extensions"]["tls"].get("peer_cert_der")
        users.append(tlsutil.identity(certificate).common_name if certificate else "")
        await respond(send, 200, b"")

    context = tlsutil.server_context(*daemon.files.pair("worker-0/kubelet"), daemon.files.pem("ca"))
    async with clients.serving(kubelet, port, context):
        yield users


@pytest.mark.parametrize(
    ("authority", "insecure", "expected"),
    [("ca", "false", ["admin"]), ("etcd-ca", "false", []), ("etcd-ca", "true", ["admin"])],
)
def test_tls_to_kubelets(authority: str, insecure: str, expected: list[str], daemon: Daemon) -> None:
    port, files = free_port(), daemon.files
    add_node(daemon, InternalIP="127.0.0.1")

    async def scenario() -> None:
        async with tls_kubelet(daemon, port) as users:
            await poll_async(lambda: users or "certificate verify failed" in daemon.log)
        assert users[:1] == expected

    flags = (
        f"--kubelet-port={port}",
        f"--kubelet-certificate-authority={files.pem(authority)}",
        f"--kubelet-insecure-tls={insecure}",
        f"--kubelet-client-certificate={files.pem('admin')}",
        f"--kubelet-client-key={files.pem('admin-key')}",
    )
    daemon.run(scenario, *flags, real_time=True)


def test_every_flag_has_a_test() -> None:
    assert not untested(app.declare_flags(), __file__, *SHARED, shared.lease_timers)
