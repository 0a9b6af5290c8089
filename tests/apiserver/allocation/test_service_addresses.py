"""An IPAddress exists for every cluster IP in use. ServiceCIDRs are the ranges for new ones."""

from __future__ import annotations

import asyncio
import ipaddress
from typing import Any
from unittest.mock import AsyncMock

import pytest
import yaml

from apimachinery.objects import Object
from apiserver.allocation.addresses import BASE, LEAK_SIGHTINGS, Addresses, Full, holds
from apiserver.bootstrap.hooks import RESTORE_SECONDS
from componentbase import virtualtime
from deploy import ROOT as CHECKOUT
from kubeproxy.family import IPV4, IPFamily
from tests.apiserver.admission import policies
from tests.apiserver.harness import Harness, harness, run
from tests.apiserver.storage.memory import MemoryStore
from tests.support.families import both_families, translated

pytestmark = pytest.mark.medium

SERVICES = "/api/v1/namespaces/default/services"
ROOT = "/apis/networking.k8s.io/v1"
TABLE = {"accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}


def service(name: str, **spec: Any) -> Object:
    return {"metadata": {"name": name}, "spec": {"ports": [{"port": 80}], **spec}}


def owned(address: str) -> Object:
    parent = {"group": "example.com", "resource": "gateways", "name": "g"}
    return {"kind": "IPAddress", "metadata": {"name": address}, "spec": {"parentRef": parent}}


def cidr(name: str, *cidrs: str) -> Object:
    return {"kind": "ServiceCIDR", "metadata": {"name": name}, "spec": {"cidrs": list(cidrs)}}


def service_range(family: IPFamily, network: str) -> str:
    return f"--service-cluster-ip-range={translated(family, network)}"


def free_places(family: IPFamily, size: int) -> int:
    """A range loses its first address, that of `kubernetes`, and in IPv4 that for broadcasts."""
    return size - (3 if family is IPV4 else 2)


async def make_ready(api: Harness, name: str, status: str = "True") -> None:
    """Set the condition Ready, as the service-cidr-controller does."""
    condition = {
        "type": "Ready",
        "status": status,
        "reason": "",
        "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    headers = {"content-type": "application/merge-patch+json"}
    patch = {"status": {"conditions": [condition]}}
    await api.ok("PATCH", f"{ROOT}/servicecidrs/{name}/status", patch, headers=headers)
    await api.ok("GET", f"{ROOT}/servicecidrs")  # a consistent read: the cache has seen it


async def addresses(api: Harness) -> dict[str, str]:
    table = await api.ok("GET", f"{ROOT}/ipaddresses", headers=TABLE)
    return {row["cells"][0]: row["cells"][1] for row in table["rows"]}


@both_families
def test_every_cluster_ip_has_an_object_as_long_as_it_is_used(family: IPFamily) -> None:
    async def body(api: Harness) -> None:
        made = await api.ok("POST", SERVICES, {"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}})
        address = made["spec"]["clusterIP"]
        found = await addresses(api)
        assert found[address] == "services/default/s"
        assert found[translated(family, "10.32.0.1")] == "services/default/kubernetes"
        stored = await api.ok("GET", f"{ROOT}/ipaddresses/{address}")
        assert stored["metadata"]["labels"]["ipaddress.kubernetes.io/ip-family"] == family.name
        await api.ok("DELETE", f"{SERVICES}/s")
        assert address not in await addresses(api)

    run(body, service_range(family, "10.32.0.0/24"))


@both_families
def test_the_second_address_of_a_service_is_held_and_freed_too(family: IPFamily) -> None:
    async def body(api: Harness) -> None:
        dual = service("s", ipFamilies=[family.name], ipFamilyPolicy="RequireDualStack")
        both = set((await api.ok("POST", SERVICES, dual))["spec"]["clusterIPs"])
        for _ in range(LEAK_SIGHTINGS + 1):
            await api.server.bootstrap.repair()
        assert len(both.intersection(await addresses(api))) == 2
        await api.ok("DELETE", f"{SERVICES}/s")
        assert both.isdisjoint(await addresses(api))

    run(body, "--service-cluster-ip-range=10.32.0.0/24,fd00::/112")


def test_repair_adds_what_is_missing_and_takes_away_leftovers() -> None:
    async def body(api: Harness) -> None:
        made = await api.ok("POST", SERVICES, {"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}})
        address = made["spec"]["clusterIP"]
        held, _ = await api.store.get(BASE + address)
        assert held is not None
        await api.store.delete(BASE + address, held.revision)
        free = next(f"10.32.0.{at}" for at in range(2, 250) if f"10.32.0.{at}" != address)
        await api.store.create(BASE + free, held.value.replace(address.encode(), free.encode()))
        others = await api.ok("POST", f"{ROOT}/ipaddresses", owned("10.32.0.16"))
        await api.server.bootstrap.repair()
        found = await addresses(api)
        assert address in found and free in found  # its Service may be about to be written
        for _ in range(LEAK_SIGHTINGS):
            await api.server.bootstrap.repair()
        found = await addresses(api)
        assert address in found and free not in found
        assert others["metadata"]["name"] in found  # nobody's here to free

    run(body)


def test_a_deleted_address_returns_soon_but_no_leak_is_freed_sooner(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with harness(store=MemoryStore(), http="") as api:
            address = (await api.ok("POST", SERVICES, service("s")))["spec"]["clusterIP"]
            deleted, _ = await api.store.get(BASE + address)
            assert deleted is not None
            await api.ok("DELETE", f"{ROOT}/ipaddresses/{address}")
            leaked = "10.32.0.9"
            await api.store.create(BASE + leaked, deleted.value.replace(address.encode(), leaked.encode()))

            await asyncio.sleep(RESTORE_SECONDS + 1)
            parent = (await api.ok("GET", f"{ROOT}/ipaddresses/{address}"))["spec"]["parentRef"]
            assert (parent["namespace"], parent["name"]) == ("default", "s")
            assert caplog.messages.count("restored a missing IPAddress") == 1

            await api.ok("DELETE", f"{SERVICES}/s")
            await asyncio.sleep(2 * LEAK_SIGHTINGS * RESTORE_SECONDS)
            found = await addresses(api)
            assert leaked in found and address not in found

    virtualtime.run(scenario())


@both_families
def test_the_range_is_seen(family: IPFamily) -> None:
    async def body(api: Harness) -> None:
        table = await api.ok("GET", f"{ROOT}/servicecidrs", headers=TABLE)
        assert table["rows"][0]["cells"][:2] == ["kubernetes", translated(family, "10.32.0.0/24")]
        found = await api.ok("GET", f"{ROOT}/servicecidrs/kubernetes")
        assert found["status"]["conditions"][0]["type"] == "Ready"

    run(body, service_range(family, "10.32.0.0/24"))


@both_families
def test_the_next_range_is_taken_from_when_one_is_full(family: IPFamily) -> None:
    async def body(api: Harness) -> None:
        for at in range(free_places(family, 8) - 1):
            await api.ok("POST", SERVICES, service(f"s{at}"))
        await api.ok("POST", SERVICES, service("last"))
        await api.fails(500, "InternalError", "POST", SERVICES, service("more"))
        await api.ok("POST", f"{ROOT}/servicecidrs", cidr("more", translated(family, "10.99.0.0/29")))
        await api.ok("GET", f"{ROOT}/servicecidrs")
        await api.fails(500, "InternalError", "POST", SERVICES, service("more"))  # it is not ready
        await make_ready(api, "more")
        made = await api.ok("POST", SERVICES, service("more"))
        address = made["spec"]["clusterIP"]
        assert ipaddress.ip_address(address) in ipaddress.ip_network(translated(family, "10.99.0.0/29"))
        assert (await addresses(api))[address] == "services/default/more"
        wanted = next(each for each in translated(family, ["10.99.0.1", "10.99.0.2"]) if each != address)
        await api.ok("POST", SERVICES, service("named", clusterIP=wanted))
        await make_ready(api, "more", "False")
        status = await api.fails(
            422, "Invalid", "POST", SERVICES, service("late", clusterIP=translated(family, "10.99.0.6"))
        )
        assert "does not match the current range" in status["message"]

    run(body, service_range(family, "10.32.0.0/29"))


@both_families
def test_a_full_range_costs_no_requests_to_etcd(family: IPFamily, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(api: Harness) -> None:
        for at in range(free_places(family, 8)):
            await api.ok("POST", SERVICES, service(f"s{at}"))
        await api.ok("POST", f"{ROOT}/servicecidrs", cidr("more", translated(family, "10.99.0.0/24")))
        await make_ready(api, "more")
        spies = {name: AsyncMock(wraps=getattr(api.store, name)) for name in ("create", "list")}
        for name, spy in spies.items():
            monkeypatch.setattr(api.store, name, spy)
        made = await api.ok("POST", SERVICES, service("more"))
        keys = [call.args[0] for spy in spies.values() for call in spy.call_args_list]
        assert [key for key in keys if key.startswith(BASE)] == [BASE + made["spec"]["clusterIP"]]

    run(body, service_range(family, "10.32.0.0/29"))


@pytest.mark.parametrize("seems_taken", [True, False])
def test_a_wrong_hint_neither_hides_nor_repeats_an_address(seems_taken: bool) -> None:
    async def scenario() -> None:
        pool, network = Addresses(MemoryStore(), lambda _: seems_taken), ipaddress.ip_network("10.0.0.0/27")
        taken = [await pool.take_any([network], ("default", "s"), 0) for _ in network.hosts()]
        assert set(taken) == set(map(str, network.hosts()))
        with pytest.raises(Full):
            await pool.take_any([network], ("default", "s"), 0)

    virtualtime.run(scenario())


@both_families
def test_no_address_is_given_twice_to_services_created_at_once(family: IPFamily) -> None:
    async def body(api: Harness) -> None:
        made = await asyncio.gather(*(api.call("POST", SERVICES, service(f"s{at}")) for at in range(20)))
        given = [response.json()["spec"]["clusterIP"] for response in made if response.status_code == 201]
        assert len(given) == len(set(given)) == free_places(family, 16)
        for response in made:
            assert response.status_code in (201, 500), response.text
        name = next(a.json()["metadata"]["name"] for a in made if a.status_code == 201)
        await api.ok("DELETE", f"{SERVICES}/{name}")
        await api.ok("POST", SERVICES, service("again"))

    run(body, service_range(family, "10.32.0.0/28"))


@both_families
def test_an_address_that_others_hold_is_taken(family: IPFamily) -> None:
    address = translated(family, "10.32.0.77")

    async def body(api: Harness) -> None:
        await api.ok("POST", f"{ROOT}/ipaddresses", owned(address))
        status = await api.fails(422, "Invalid", "POST", SERVICES, service("s", clusterIP=address))
        assert "provided IP is already allocated" in status["message"]
        await api.ok("DELETE", f"{ROOT}/ipaddresses/{address}")
        await api.ok("POST", SERVICES, service("s", clusterIP=address))
        await api.fails(409, "AlreadyExists", "POST", f"{ROOT}/ipaddresses", owned(address))

    run(body, service_range(family, "10.32.0.0/24"))


@pytest.mark.parametrize(
    ("resource", "wrong", "path"),
    [
        ("ipaddresses", owned("10.32.0.07"), "metadata.name"),
        ("ipaddresses", owned("name"), "metadata.name"),
        ("ipaddresses", owned("2001:DB8::1"), "metadata.name"),
        ("ipaddresses", {**owned("10.0.0.1"), "spec": {}}, "spec.parentRef"),
        ("servicecidrs", cidr("c"), "spec.cidrs"),
        ("servicecidrs", cidr("c", "10.1.0.1/16"), "spec.cidrs[0]"),
        ("servicecidrs", cidr("c", "10.1.0.0/16", "10.2.0.0/16"), "spec.cidrs"),
        ("servicecidrs", cidr("c", "10.1.0.0/16", "fd00::/108", "fd01::/108"), "spec.cidrs"),
    ],
)
def test_what_they_must_be(resource: str, wrong: Object, path: str) -> None:
    async def body(api: Harness) -> None:
        status = await api.fails(422, "Invalid", "POST", f"{ROOT}/{resource}", wrong)
        assert path in [cause["field"] for cause in status["details"]["causes"]]

    run(body)


def test_what_never_changes() -> None:
    async def body(api: Harness) -> None:
        merge = {"content-type": "application/merge-patch+json"}
        await api.ok("POST", f"{ROOT}/ipaddresses", owned("2001:db8::1"))
        patch: Object = {"spec": {"parentRef": {"name": "other"}}}
        await api.fails(422, "Invalid", "PATCH", f"{ROOT}/ipaddresses/2001:db8::1", patch, headers=merge)
        sent = {**cidr("c", "10.1.0.0/16"), "status": {"conditions": [{"type": "Ready", "status": "True"}]}}
        assert not (await api.ok("POST", f"{ROOT}/servicecidrs", sent)).get("status")
        patch = {"spec": {"cidrs": ["10.2.0.0/16"]}}
        await api.fails(422, "Invalid", "PATCH", f"{ROOT}/servicecidrs/c", patch, headers=merge)
        patch = {"spec": {"cidrs": ["10.1.0.0/16", "fd00::/108"]}}  # a second family may come
        await api.ok("PATCH", f"{ROOT}/servicecidrs/c", patch, headers=merge)

    run(body)


def test_the_ends_of_a_range_are_nobodys() -> None:
    network = ipaddress.ip_network("10.32.0.0/30")
    held = [at for at in range(4) if holds(network, f"10.32.0.{at}")]
    assert held == [1, 2] and not holds(network, "10.32.1.1") and not holds(network, "x")


def test_a_node_port_without_a_port_is_refused() -> None:
    async def body(api: Harness) -> None:
        spec = {"type": "NodePort", "ports": [{"name": "a", "nodePort": 30080}, {"name": "b"}]}
        service = {"metadata": {"name": "s"}, "spec": spec}
        where = "/api/v1/namespaces/default/services"
        status = await api.fails(422, "Invalid", "POST", where, service)
        assert "spec.ports[0].port" in [cause["field"] for cause in status["details"]["causes"]]

    run(body)


@both_families
def test_ten_times_the_ranges_of_addresses_and_ports_in_turn(family: IPFamily) -> None:
    async def body(api: Harness) -> None:
        for _ in range(60):
            await api.ok("POST", SERVICES, service("s", type="NodePort"))
            await api.ok("DELETE", f"{SERVICES}/s")

    run(body, service_range(family, "10.32.0.0/29"), "--service-node-port-range=30000-30005")


def test_the_lowest_addresses_and_ports_are_chosen_last() -> None:
    async def body(api: Harness) -> None:
        made = [await api.ok("POST", SERVICES, service(f"s{at}", type="NodePort")) for at in range(20)]
        hosts = [int(each["spec"]["clusterIP"].rpartition(".")[2]) for each in made]
        ports = [each["spec"]["ports"][0]["nodePort"] for each in made]
        assert sorted(hosts[:14]) == list(range(17, 31))
        assert sorted(ports[:14]) == list(range(30016, 30030))

    run(body, "--service-cluster-ip-range=10.32.0.0/27", "--service-node-port-range=30000-30029")


@pytest.mark.parametrize(
    ("network", "last"), [("10.96.0.0/12", "10.111.255.254"), ("fd00::/64", "fd00::ffff:ffff:ffff:ffff")]
)
def test_all_of_a_large_range_can_be_used(network: str, last: str) -> None:
    async def body(api: Harness) -> None:
        await api.ok("POST", SERVICES, service("last", clusterIP=last))
        made = await api.ok("POST", SERVICES, service("any"))
        assert ipaddress.ip_address(made["spec"]["clusterIP"]) in ipaddress.ip_network(network)

    run(body, f"--service-cluster-ip-range={network}")


def test_the_default_range_is_not_used_while_it_is_deleted_and_then_comes_back() -> None:
    async def body(api: Harness) -> None:
        default = f"{ROOT}/servicecidrs/kubernetes"
        merge = {"content-type": "application/merge-patch+json"}
        await api.ok("PATCH", default, {"metadata": {"finalizers": ["example.com/wait"]}}, headers=merge)
        await api.ok("DELETE", default)
        await api.ok("POST", f"{ROOT}/servicecidrs", cidr("next", "10.40.0.0/24"))
        await make_ready(api, "next")
        made = await api.ok("POST", SERVICES, service("moved"))
        assert made["spec"]["clusterIP"].startswith("10.40.0.")
        await api.ok("PATCH", default, {"metadata": {"finalizers": None}}, headers=merge)
        await asyncio.sleep(11)
        assert "deletionTimestamp" not in (await api.ok("GET", default))["metadata"]

    run(body)


def test_each_trouble_with_the_default_range_gets_one_event() -> None:
    default = f"{ROOT}/servicecidrs/kubernetes"
    rule = policies.RULE | {"apiGroups": ["networking.k8s.io"], "resources": ["servicecidrs"]}

    async def body(api: Harness) -> None:
        async def new_reasons() -> list[str]:
            await asyncio.sleep(21)  # two checks
            events = await api.ok("DELETE", "/api/v1/namespaces/default/events")
            return [event["reason"] for event in events["items"]]

        assert await new_reasons() == []
        stored = await api.ok("GET", default)
        stored["status"]["conditions"][0] |= {"status": "False", "reason": "Overlaps"}
        await api.ok("PUT", f"{default}/status", stored)
        assert await new_reasons() == ["Overlaps"]
        await api.ok("DELETE", default)
        await api.ok("POST", f"{ROOT}/servicecidrs", cidr("kubernetes", "10.40.0.0/24"))
        assert await new_reasons() == ["KubernetesDefaultServiceCIDRInconsistent"]
        await policies.install(api, policies.policy("false", matchConstraints={"resourceRules": [rule]}))
        await api.ok("DELETE", default)
        assert await new_reasons() == ["KubernetesDefaultServiceCIDRError"]

    async def in_memory() -> None:
        async with harness(store=MemoryStore()) as api:
            await body(api)

    virtualtime.run(in_memory())


def test_an_external_name_gets_an_address_when_its_type_changes() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", SERVICES, service("a", type="ExternalName", externalName="db.example"))
        changed = await api.ok("PUT", f"{SERVICES}/a", service("a", type="ClusterIP"))
        address = await api.ok("GET", f"{ROOT}/ipaddresses/{changed['spec']['clusterIP']}")
        assert address["spec"]["parentRef"]["name"] == "a"

    run(test)


def test_the_manual_adds_a_range_to_a_full_cluster() -> None:
    section = (CHECKOUT / "docs/configure.md").read_text().partition("## Get more than 254 Services")[2]
    manifest = yaml.safe_load(section.split("```yaml")[1].partition("```")[0])

    async def body(api: Harness) -> None:
        for at in range(free_places(IPV4, 8)):
            await api.ok("POST", SERVICES, service(f"s{at}"))
        status = await api.fails(500, "InternalError", "POST", SERVICES, service("more"))
        assert f"`{status['message'].partition(': ')[2]}`" in section
        await api.ok("POST", SERVICES, service("headless", clusterIP="None"))
        await api.ok("POST", f"{ROOT}/servicecidrs", manifest)
        await make_ready(api, manifest["metadata"]["name"])
        made = await api.ok("POST", SERVICES, service("more"))
        assert holds(ipaddress.ip_network(manifest["spec"]["cidrs"][0]), made["spec"]["clusterIP"])

    run(body, service_range(IPV4, "10.32.0.0/29"))
