"""The whole daemon: objects from an API, responses over UDP, and its HTTP endpoints."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import httpx
import pytest
from dnslib import RCODE

from clusterdns import app
from tests.clusterdns.running import SERVICES, kubeconfig, lookup, service, until
from tests.kubeclient.loops import on_loop
from tests.support.fakeapi.api import running
from tests.support.ports import free_port

SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"


def test_responses_follow_the_cluster(tmp_path: Path) -> None:
    async def test() -> None:
        async with running() as (api, _):
            api.store("/api/v1/namespaces", {"metadata": {"name": "default"}})
            api.store(SERVICES, service("web", "10.32.0.20"))
            dns, health, ready, metrics = (free_port() for _ in range(4))
            values = app.declare_flags().parse(
                [
                    f"--kubeconfig={kubeconfig(tmp_path, f'http://127.0.0.1:{api.port}')}",
                    f"--listen=127.0.0.1:{dns}",
                    f"--health-listen=127.0.0.1:{health}",
                    f"--ready-listen=127.0.0.1:{ready}",
                    f"--metrics-listen=127.0.0.1:{metrics}",
                    f"--resolv-conf={tmp_path / 'none'}",
                    "--domain=lab.test",
                    "--lameduck=300ms",
                ]
            )
            async with asyncio.TaskGroup() as group:
                daemon = group.create_task(app.run(values))
                await until(dns, "web.default.svc.lab.test", ["10.32.0.20"])
                api.store(SERVICES, service("web", "10.32.0.21"))
                await until(dns, "web.default.svc.lab.test", ["10.32.0.21"])
                await until(dns, "21.0.32.10.in-addr.arpa", ["web.default.svc.lab.test."], "PTR")
                api.store(SERVICES, service("db", "None"))
                labels = {"kubernetes.io/service-name": "db"}
                endpoints = [{"addresses": ["10.200.0.7"], "hostname": "db-0", "conditions": {"ready": True}}]
                api.store(SLICES, {"metadata": {"name": "db-1", "namespace": "default", "labels": labels},
                                 "ports": [], "endpoints": endpoints})  # fmt: skip
                await until(dns, "db-0.db.default.svc.lab.test", ["10.200.0.7"])
                api.remove(f"{SERVICES}/web")
                await until(dns, "web.default.svc.lab.test", [])
                assert RCODE[(await lookup(dns, "web.default.svc.lab.test")).header.rcode] == "NXDOMAIN"
                async with httpx.AsyncClient() as pages:
                    assert (await pages.get(f"http://127.0.0.1:{health}/health")).text == "OK"
                    assert (await pages.get(f"http://127.0.0.1:{ready}/ready")).status_code == 200
                    page = (await pages.get(f"http://127.0.0.1:{metrics}/metrics")).text
                    assert f'rcode="NXDOMAIN",server="dns://127.0.0.1:{dns}",view="",zone="lab.test."' in page
                daemon.cancel()
                async with httpx.AsyncClient() as pages:
                    # It reports that it is not ready, and goes on serving the clients that still come.
                    assert (await pages.get(f"http://127.0.0.1:{ready}/ready")).status_code == 503
                    assert (await lookup(dns, "db-0.db.default.svc.lab.test")).rr
                with contextlib.suppress(asyncio.CancelledError):
                    await daemon
                with pytest.raises(ConnectionRefusedError):
                    await lookup(dns, "db-0.db.default.svc.lab.test")

    on_loop(test)


def test_an_unusable_kubeconfig_stops_the_daemon(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    assert app.main([f"--kubeconfig={tmp_path / 'missing'}"]) == 1
    assert "missing" in capfd.readouterr().err
