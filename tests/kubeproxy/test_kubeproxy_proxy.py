"""The sync loop with a small apiserver, and a kernel that can refuse transactions."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest
from prometheus_client import REGISTRY

from apimachinery.objects import format_time
from componentbase import virtualtime
from componentbase.log import V2, V3
from kubeclient.informer import InformerFactory
from kubeclient.reload import reconnecting
from kubeclient.resources import SERVICECIDRS
from kubeclient.triggertime import ANNOTATION
from kubeproxy import conntrack
from kubeproxy.app import Healthz, Metrics
from kubeproxy.compiler import Settings
from kubeproxy.proxy import Proxy
from tests.kubeclient.loops import eventually, on_loop
from tests.kubeproxy.fakenft import FakeNft
from tests.kubeproxy.objects import endpoint, entry, service, slice_of
from tests.support.fakeapi.api import FakeApi, running

POLICIES: Any = SimpleNamespace(healthy=True)
SERVICES = "/api/v1/namespaces/default/services"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"


@pytest.fixture(autouse=True)
def flows(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    forgotten: list[Any] = []

    async def capture(*command: str) -> tuple[int, bytes, str]:
        """There is one flow, and the first try to delete it fails."""
        if "-L" in command:
            return 0, entry("10.32.0.53:53", "10.200.0.9:53").encode(), ""
        forgotten.append(command)
        return int(len(forgotten) == 1), b"", "Operation failed"

    monkeypatch.setattr(conntrack, "capture", capture)
    return forgotten


@contextlib.asynccontextmanager
async def proxying(**options: Any) -> AsyncIterator[tuple[FakeApi, FakeNft, Proxy]]:
    async with running() as (api, client):
        api.store(SERVICES, service())
        api.store(SLICES, slice_of("web", endpoint("10.200.0.5")))
        factory = InformerFactory(client)
        nft: Any = FakeNft()
        settings = Settings(("10.200.0.0/16",))
        proxy = Proxy(factory, "node-a", settings, backend=nft, **{"min_sync_period": 0.02, **options})
        async with asyncio.TaskGroup() as group:
            owned = [group.create_task(factory.run()), group.create_task(proxy.run())]
            try:
                yield api, nft, proxy
            finally:
                for task in owned:
                    task.cancel()


def test_the_first_transaction_replaces_and_the_next_ones_change() -> None:
    async def test() -> None:
        async with proxying() as (api, nft, proxy):
            await eventually(lambda: nft.syncs == ["full"])
            assert "10.200.0.5 . 8080" in nft.transactions[0]
            api.store(SLICES, slice_of("web", endpoint("10.200.0.5"), endpoint("10.200.1.6", "node-b")))
            await eventually(lambda: nft.syncs == ["full", "partial"])
            assert "10.200.1.6 . 8080" in nft.transactions[1]
            assert "10.200.0.5 . 8080" not in nft.transactions[1]
            assert proxy.lag == 0

    on_loop(test)


def test_what_changes_no_rule_sends_nothing_to_the_kernel() -> None:
    async def test() -> None:
        async with proxying() as (api, nft, proxy):
            await eventually(lambda: nft.syncs == ["full"])
            synced: list[object] = []
            proxy.on_synced.append(synced.append)
            changed = service()
            changed["metadata"]["annotations"] = {"note": "x"}
            api.store(SERVICES, changed)
            await eventually(lambda: bool(synced))
            assert len(nft.transactions) == 1

    on_loop(test)


def test_a_refused_transaction_is_followed_by_a_whole_one() -> None:
    async def test() -> None:
        async with proxying() as (api, nft, proxy):
            await eventually(lambda: nft.syncs == ["full"])
            nft.refuse = 1
            api.remove(f"{SERVICES}/web")
            await eventually(lambda: nft.refuse == 0)
            assert proxy.lag > 0
            await eventually(lambda: nft.syncs == ["full", "full"])
            assert "10.32.0.10" not in nft.transactions[1]
            assert proxy.lag == 0

    on_loop(test)


def test_a_table_removed_by_somebody_else_comes_back() -> None:
    async def test() -> None:
        async with proxying(sync_period=0.05) as (_, nft, _):
            await eventually(lambda: nft.syncs == ["full"])
            nft.table = False
            await eventually(lambda: nft.syncs == ["full", "full"])

    on_loop(test)


def test_the_proxy_is_unhealthy_until_it_has_repaired_its_rules() -> None:
    def drifted() -> float | None:
        return REGISTRY.get_sample_value("hardway_proxy_rules_drifted", {"rules": "nftables"})

    async def test() -> None:
        async with proxying(sync_period=0.05) as (_, nft, proxy):
            await eventually(lambda: proxy.healthy)
            nft.table, nft.refuse = False, 1
            await eventually(lambda: nft.refuse == 0)
            assert (proxy.healthy, drifted()) == (False, 1)
            await eventually(lambda: nft.table)
            await eventually(lambda: proxy.healthy and drifted() == 0)

    on_loop(test)


def test_packets_to_unallocated_cluster_ips_are_dropped() -> None:
    async def test() -> None:
        async with proxying() as (api, nft, proxy):
            await eventually(lambda: proxy.healthy)
            proxy.follow_service_cidrs(proxy._factory.informer(SERVICECIDRS))
            ranges = {"metadata": {"name": "kubernetes"}, "spec": {"cidrs": ["10.32.0.0/24", "fd00::/112"]}}
            api.store("/apis/networking.k8s.io/v1/servicecidrs", ranges)
            await eventually(lambda: "endpoints-check ip daddr 10.32.0.0/24 drop" in nft.transactions[-1])

    on_loop(test)


def test_a_burst_of_changes_is_one_transaction() -> None:
    async def test() -> None:
        async with proxying(min_sync_period=0.3) as (api, nft, _):
            await eventually(lambda: nft.syncs == ["full"])
            for n in range(10, 30):
                api.store(SERVICES, service(f"s{n}", ip=f"10.32.0.{n + 1}"))
            await eventually(lambda: len(nft.transactions) == 2)
            assert "10.32.0.30" in nft.transactions[1]

    on_loop(test)


def test_stale_udp_flows_are_forgotten_after_the_rules_changed(flows: list[Any]) -> None:
    async def test() -> None:
        async with proxying(sync_period=0.05) as (api, nft, _):
            ports = [{"name": "dns", "port": 53, "protocol": "UDP"}]
            api.store(SERVICES, service("dns", ip="10.32.0.53", ports=ports))
            api.store(
                SLICES, slice_of("dns", endpoint("10.200.0.9"), port=53, port_name="dns", protocol="UDP")
            )
            await eventually(lambda: "10.200.0.9" in "".join(nft.transactions))
            flows.clear()
            api.remove(f"{SLICES}/dns-1")
            await eventually(lambda: sum("10.200.0.9" in command for command in flows) == 2)

    on_loop(test)


@pytest.mark.parametrize(
    ("path", "healthy", "eligible", "status"),
    [
        ("/healthz", False, True, 503),
        ("/healthz", True, True, 200),
        ("/healthz", True, False, 503),
        ("/livez", True, False, 200),
        ("/nothing", True, True, 404),
    ],
)
def test_health(path: str, healthy: bool, eligible: bool, status: int) -> None:
    class Standing:
        pass

    proxy: Any = Standing()
    proxy.last_synced, proxy.healthy, proxy.node_eligible = 1000.0, healthy, eligible
    sent: list[Any] = []

    async def send(message: Any) -> None:
        sent.append(message)

    asyncio.run(Healthz(proxy, POLICIES)({"path": path}, None, send))
    assert sent[0]["status"] == status


@pytest.mark.parametrize(("in_force", "statuses"), [(True, [200, 200]), (False, [503, 500])])
def test_both_health_ports_show_lost_policy_rules(in_force: bool, statuses: list[int]) -> None:
    proxy: Any = SimpleNamespace(last_synced=1000.0, lag=0.0, drifted=[], healthy=True, node_eligible=True)
    policies: Any = SimpleNamespace(healthy=in_force)
    sent: list[Any] = []

    async def send(message: Any) -> None:
        sent.append(message)

    scope = {"type": "http", "path": "/healthz", "query_string": b"", "method": "GET"}
    for app in (Healthz(proxy, policies), Metrics("nftables", proxy, policies)):
        asyncio.run(app(scope, None, send))
    assert [message["status"] for message in sent if "status" in message] == statuses


def test_health_turns_bad_when_a_change_waits_too_long() -> None:
    async def test() -> None:
        async with proxying() as (_, nft, proxy):
            assert not proxy.healthy
            await eventually(lambda: nft.syncs == ["full"])
            await eventually(lambda: proxy.healthy)
            proxy._dirty_since = proxy._clock.monotonic() - 61
            assert not proxy.healthy

    on_loop(test)


def test_a_node_that_is_about_to_go_takes_no_new_connections() -> None:
    async def test() -> None:
        async with proxying() as (api, _, proxy):
            assert proxy.node_eligible
            taints = [{"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}]
            api.store("/api/v1/nodes", {"metadata": {"name": "node-a"}, "spec": {"taints": taints}})
            await eventually(lambda: not proxy.node_eligible)

    on_loop(test)


def test_a_changed_zone_compiles_everything_anew() -> None:
    async def test() -> None:
        async with proxying() as (api, nft, _):
            await eventually(lambda: nft.syncs == ["full"])
            near, far = endpoint("10.200.0.5"), endpoint("10.200.1.6", "node-b")
            near["hints"], far["hints"] = {"forZones": [{"name": "a"}]}, {"forZones": [{"name": "b"}]}
            api.store(SLICES, slice_of("web", near, far))
            await eventually(lambda: len(nft.transactions) == 2)
            assert "10.200.1.6 . 8080" in nft.transactions[1]
            labels = {"topology.kubernetes.io/zone": "a"}
            api.store("/api/v1/nodes", {"metadata": {"name": "node-a", "labels": labels}})
            await eventually(lambda: len(nft.transactions) == 3)
            assert "delete element ip kube-proxy hairpin-connections" in nft.transactions[2]

    on_loop(test)


@pytest.mark.parametrize(
    ("path", "last_synced", "lag", "status"),
    [
        ("/readyz", 0.0, 0.0, 500),
        ("/livez", 0.0, 0.0, 200),
        ("/readyz", 1.0, 0.0, 200),
        ("/livez/rules-fresh", 1.0, 61.0, 500),
        ("/healthz/rules-programmed", 1.0, 61.0, 200),
        ("/proxyMode", 0.0, 0.0, 200),
    ],
)
def test_named_checks(path: str, last_synced: float, lag: float, status: int) -> None:
    class Standing:
        pass

    proxy: Any = Standing()
    proxy.last_synced, proxy.lag, proxy.drifted = last_synced, lag, []
    sent: list[Any] = []

    async def send(message: Any) -> None:
        sent.append(message)

    scope = {"type": "http", "path": path, "query_string": b"", "method": "GET"}
    asyncio.run(Metrics("iptables", proxy, POLICIES)(scope, None, send))
    assert sent[0]["status"] == status
    if path == "/proxyMode":
        assert sent[1]["body"] == b"iptables"


def test_a_sync_is_logged_and_counted(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(V2, "kubeproxy.proxy")

    def counts() -> list[float]:
        names = "sync_full_proxy_rules", "sync_partial_proxy_rules", "network_programming"
        return [
            REGISTRY.get_sample_value(f"kubeproxy_{name}_duration_seconds_count", {"ip_family": "IPv4"})
            for name in names
        ]

    async def test() -> None:
        full, partial, programmed = counts()
        async with proxying() as (api, _, _):
            await eventually(lambda: counts() == [full + 1, partial, programmed])
            now = format_time(time.time())
            # Only the first is a new change that happened while the proxy ran.
            for number, moment in enumerate((now, now, "2020-01-01T00:00:00Z", "soon"), 1):
                changed = slice_of("web", endpoint(f"10.200.1.{number}"))
                changed["metadata"]["annotations"] = {ANNOTATION: moment}
                api.store(SLICES, changed)
                expected = [full + 1, partial + number, programmed + 1]
                await eventually(lambda expected=expected: counts() == expected)

    on_loop(test)
    records = [record for record in caplog.records if record.name == "kubeproxy.proxy"]
    phrases = ["Syncing nftables rules", "Reloading service nftables data", "SyncProxyRules complete"]
    assert [record.getMessage() for record in records] == phrases * 5
    assert (records[0].fullSync, records[1].numEndpoints, records[3].fullSync) == (True, 1, False)


def test_level_3_logs_the_endpoints_of_a_changed_service(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(V3, "kubeproxy.proxy")

    def logged() -> list[str]:
        return [address for record in caplog.records for address in getattr(record, "endpoints", ())]

    async def test() -> None:
        async with proxying() as (api, _, _):
            api.store(SLICES, slice_of("web", endpoint("10.200.1.9")))
            await eventually(lambda: "10.200.1.9:8080" in logged())

    on_loop(test)
    assert "Setting endpoints for service port name" in caplog.messages
    assert {record.portName for record in caplog.records if hasattr(record, "portName")} == {
        "default/web:http"
    }


def test_a_service_that_cannot_be_read_costs_no_other_its_rules(caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with proxying() as (api, nft, _):
            api.store(SERVICES, service("bad", loadBalancerSourceRanges=["10.1/16"]))
            await eventually(lambda: "Service has no rules" in caplog.messages)
            api.store(SLICES, slice_of("web", endpoint("10.200.1.6")))
            await eventually(lambda: "10.200.1.6 . 8080" in "".join(nft.transactions))

    on_loop(test)


def test_a_proxy_in_a_pod_does_not_complain_about_a_kubeconfig(caplog: pytest.LogCaptureFixture) -> None:
    virtualtime.run(reconnecting("", lambda: asyncio.sleep(600)))
    assert "kubeconfig" not in caplog.text
