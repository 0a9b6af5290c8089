"""NetworkPolicies hold from a pod's first packet: the rules for unknown addresses, and the kubelet's wait."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from typing import Any

import pytest

from componentbase import policygate
from componentbase.policygate import NewPod
from kubeproxy import policy_gate
from kubeproxy.family import FAMILIES, IPV6, IPFamily, of_table
from kubeproxy.linklocal import LinkLocalFilter, interface_to
from kubeproxy.policy import Pod, Role, awaits_isolation, compile_policies, role_of
from kubeproxy.policy_agent import PolicyAgent
from kubeproxy.trace import Packet, Tracer
from tests.kubeclient.loops import eventually, on_loop
from tests.kubeproxy.fakenft import FakeNft
from tests.kubeproxy.policies import app, policy
from tests.support.fakeapi.api import running
from tests.support.families import both_families, translated

# It is in the name of a socket, which all tests of the machine share. Forks of one run get the same number.
NODE = f"new-pods-{os.getpid()}"
RANGE, KNOWN, NEW, ELSEWHERE = "10.200.0.0/24", "10.200.0.2", "10.200.0.7", "10.200.1.4"
POLICIES = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies"
PODS = "/api/v1/namespaces/shop/pods"
WEB_FOR_FRONT = policy("web", ingress=[{"from": [app("front"), {"ipBlock": {"cidr": RANGE}}]}])


def pod_object(name: str, status: Any = None, **spec: Any) -> Any:
    metadata = {"namespace": "shop", "name": name, "labels": {"app": name}}
    return {"metadata": metadata, "spec": {"nodeName": NODE, **spec}, "status": status or {}}


def new_pod(name: str) -> NewPod:
    return NewPod("shop", name, NEW, {"app": name})


@pytest.mark.parametrize(
    ("direction", "is_awaited", "dropped"),
    [
        ("Ingress", True, [(NEW, ELSEWHERE), (ELSEWHERE, NEW), (KNOWN, NEW)]),
        ("Egress", True, [(NEW, ELSEWHERE), (ELSEWHERE, NEW), (KNOWN, NEW)]),
        ("Ingress", False, [(ELSEWHERE, NEW), (KNOWN, NEW)]),
        ("Egress", False, []),
    ],
)
@both_families
def test_the_packets_of_an_address_that_is_not_reported(
    family: IPFamily, direction: str, is_awaited: bool, dropped: list[tuple[str, str]]
) -> None:
    policies, pods = [policy("web", policyTypes=[direction])], [Pod("shop", "db", KNOWN, {}, NODE)]
    ranges = [RANGE, translated(IPV6, RANGE)]
    rules = compile_policies(
        policies, translated(family, pods), {}, NODE, pod_ranges=ranges, is_awaited=is_awaited, family=family
    )
    pairs = [(NEW, ELSEWHERE), (ELSEWHERE, NEW), (KNOWN, NEW), (KNOWN, ELSEWHERE), (ELSEWHERE, KNOWN)]
    pairs, dropped = translated(family, (pairs, dropped))
    assert [pair for pair in pairs if Tracer(rules).send(Packet(*pair, 80)).verdict == "drop"] == dropped


@pytest.mark.parametrize(
    ("obj", "expected"),
    [
        (pod_object("web"), True),
        (pod_object("web", {"podIP": NEW}), False),
        (pod_object("web", {"phase": "Failed"}), False),
        (pod_object("web", hostNetwork=True), False),
        (pod_object("web", nodeName="other"), False),
        (pod_object("db"), False),
    ],
)
def test_which_pods_await_their_isolation(obj: Any, expected: bool) -> None:
    assert awaits_isolation(obj, [WEB_FOR_FRONT], NODE) is expected


@pytest.mark.parametrize(
    ("namespace", "name", "role"),
    [
        ("shop", "web", Role.ISOLATED),
        ("shop", "front", Role.PEER),
        ("shop", "db", Role.NONE),
        ("attic", "web", Role.NONE),
        ("attic", "front", Role.NONE),
    ],
)
def test_the_role_of_a_pod(namespace: str, name: str, role: Role) -> None:
    assert role_of(Pod(namespace, name, NEW, {"app": name}, NODE), [WEB_FOR_FRONT], {}) is role


@pytest.mark.parametrize(("address", "interface"), [(NEW, "cni0"), (ELSEWHERE, "tunnel"), ("192.0.2.1", "")])
@pytest.mark.needs("x86-64")  # the kernel writes the numbers in its own byte order
def test_the_bridge_of_a_pod_is_that_of_its_route(address: str, interface: str) -> None:
    routes = """Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
        eth0 00000000 0100F00A 0003 0 0 0 00000000 0 0 0
        cni0 0000C80A 00000000 0001 0 0 0 00FFFFFF 0 0 0
        tunnel 0000C80A 00000000 0001 0 0 0 0000FFFF 0 0 0"""
    assert interface_to(address, routes) == interface


@contextlib.asynccontextmanager
async def agent(nft: FakeNft, *policies: Any, forbidden: bool = False) -> AsyncIterator[Any]:
    """Gives the API of an agent that has just been started."""
    async with running() as (api, client), asyncio.TaskGroup() as group:
        api.store("/api/v1/nodes", {"metadata": {"name": NODE}, "spec": {"podCIDRs": [RANGE]}})
        for each in policies:
            api.store(POLICIES, each)
        refusal = {"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403}
        api.responses.extend([(403, {}, refusal)] * 100 * forbidden)
        link_local = LinkLocalFilter(lambda _: FakeNft())
        task = group.create_task(PolicyAgent(client, NODE, nft=lambda _: nft, link_local=link_local).run())
        await asyncio.sleep(0)
        yield api
        task.cancel()


def test_an_isolated_pod_waits_for_its_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(policy_gate, "MAX_COURTESY", 0.0)

    async def test() -> None:
        nft = FakeNft()
        async with agent(nft, WEB_FOR_FRONT) as api, asyncio.TaskGroup() as group:
            asking = group.create_task(policygate.ask(NODE, new_pod("web")))
            api.store(PODS, pod_object("web"))
            await eventually(lambda: f"saddr {RANGE} jump from-unknown" in "".join(nft.transactions))
            await policygate.ask(NODE, new_pod("db"))  # the others are only delayed
            assert not asking.done()
            api.store(PODS, pod_object("web", {"podIP": NEW}))
            await asking
            assert f"to-pods {{ {NEW} : jump ingress-" in nft.transactions[-1]
            assert "jump from-unknown" not in nft.transactions[-1]

    on_loop(test)


def test_a_peer_waits_for_its_rules_and_any_other_pod_does_not(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(policy_gate, "MAX_COURTESY", 3600.0)

    async def test() -> None:
        nft = FakeNft()
        async with agent(nft, WEB_FOR_FRONT) as api, asyncio.TaskGroup() as group:
            api.store(PODS, pod_object("web", {"podIP": KNOWN}))
            asking = group.create_task(policygate.ask(NODE, new_pod("front")))
            await policygate.ask(NODE, new_pod("db"))
            assert not asking.done()
            api.store(PODS, pod_object("front", {"podIP": NEW}))
            await asking
            assert NEW in nft.transactions[-1]

    on_loop(test)


def test_the_first_pod_of_a_node_is_closed_in_both_families_before_it_is_reported() -> None:
    tables = {each: FakeNft() for each in FAMILIES}

    def is_closed(family: IPFamily) -> bool:
        packet = Packet(translated(family, ELSEWHERE), translated(family, NEW), 80)
        return Tracer(tables[family].rules).send(packet).verdict == "drop"

    async def test() -> None:
        async with running() as (api, client), asyncio.TaskGroup() as group:
            ranges = [translated(family, RANGE) for family in FAMILIES]
            api.store("/api/v1/nodes", {"metadata": {"name": NODE}, "spec": {"podCIDRs": ranges}})
            api.store(POLICIES, WEB_FOR_FRONT)
            api.store(PODS, pod_object("web"))
            enforcer = PolicyAgent(
                client, NODE, nft=lambda name: tables[of_table(name)], link_local=LinkLocalFilter(FakeNft)
            )
            task = group.create_task(enforcer.run())
            await eventually(lambda: all(map(is_closed, FAMILIES)))
            task.cancel()

    on_loop(test)


def test_without_policies_nobody_listens() -> None:
    def listens() -> bool:
        try:
            policygate.listen(NODE).close()
        except OSError:
            return True
        return False

    async def test() -> None:
        async with agent(FakeNft()) as api:
            await eventually(lambda: not listens())
            await policygate.ask(NODE, new_pod("web"))
            api.store(POLICIES, WEB_FOR_FRONT)
            await eventually(listens)

    on_loop(test)


@pytest.mark.parametrize("forbidden", [True, False], ids=["no permission", "no nftables"])
def test_an_agent_that_cannot_enforce_holds_no_pod_back(
    forbidden: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(policy_gate, "MAX_FIRST_SYNC", 3600.0)

    async def test() -> None:
        nft = FakeNft()
        nft.refuse = 100
        async with agent(nft, WEB_FOR_FRONT, forbidden=forbidden):
            for _ in range(10):
                await policygate.ask(NODE, new_pod("web"))
            assert not nft.transactions

    on_loop(test)


def test_an_agent_that_hangs_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(policygate, "TIMEOUT", 0.01)
    with policygate.listen(NODE), pytest.raises(TimeoutError, match="no answer within"):
        asyncio.run(policygate.ask(NODE, new_pod("web")))


def test_the_socket_of_another_user_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 54321)
    with policygate.listen(NODE) as listener:
        asyncio.run(policygate.ask(NODE, new_pod("web")))
        connection, _ = listener.accept()
        with connection:
            assert connection.recv(100) == b""
