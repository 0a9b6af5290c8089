"""A policy holds for both addresses of a pod, and until the pod's processes end."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from componentbase import policygate
from kubeproxy import deletedpods, policy_gate
from kubeproxy.family import FAMILIES, IPV4, IPFamily, of_table
from kubeproxy.linklocal import LinkLocalFilter
from kubeproxy.policy import FROM_PODS, compile_policies
from kubeproxy.policy_agent import PolicyAgent
from kubeproxy.reconcile import Reconciler
from kubeproxy.trace import Packet, Tracer
from tests.kubeclient.loops import eventually, on_loop
from tests.kubeproxy.fakenft import FakeNft
from tests.kubeproxy.policies import policy
from tests.support.fakeapi.api import running
from tests.support.families import both_families, translated

# It is in the name of a socket, which all tests of the machine share. Forks of one run get the same number.
NODE = f"deleted-pods-{os.getpid()}"
WEB, SECOND, OUTSIDE = "10.200.0.2", "10.200.0.3", "192.0.2.7"
PODS = "/api/v1/namespaces/shop/pods"
POLICIES = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies"


def pod(name: str, address: str, app: str = "web", phase: str = "Running", state: str = "running") -> Any:
    status = {
        "phase": phase,
        "podIP": address,
        "podIPs": [{"ip": translated(family, address)} for family in FAMILIES],
        "containerStatuses": [{"state": {state: {}}}],
    }
    metadata = {"namespace": "shop", "name": name, "uid": name, "labels": {"app": app}}
    return {"metadata": metadata, "spec": {"nodeName": NODE}, "status": status}


@contextlib.asynccontextmanager
async def isolated_web(
    family: IPFamily, *inherited: str
) -> AsyncIterator[tuple[Any, Callable[[str, str], bool]]]:
    """Run an agent until the pod `web` has no egress. Gives the API, and a test of a connection."""
    tables = {each: FakeNft() for each in FAMILIES}
    tables[family].keys[FROM_PODS] = translated(family, list(inherited))

    def passes(source: str, destination: str) -> bool:
        packet = Packet(translated(family, source), translated(family, destination), 80)
        return Tracer(tables[family].rules).send(packet).verdict == "accept"

    async with running() as (api, client), asyncio.TaskGroup() as group:
        api.store(POLICIES, policy("web", policyTypes=["Egress"]))
        api.store(PODS, pod("web", WEB))
        agent = PolicyAgent(
            client, NODE, nft=lambda name: tables[of_table(name)], link_local=LinkLocalFilter(FakeNft)
        )
        task = group.create_task(agent.run())
        await eventually(lambda: not passes(WEB, OUTSIDE))
        yield api, passes
        task.cancel()


@both_families
@pytest.mark.parametrize(
    ("last_status", "stays_isolated"),
    [
        pytest.param(pod("web", WEB), True, id="by force"),
        pytest.param(pod("web", WEB, phase="Failed"), True, id="by a controller"),
        pytest.param(pod("web", WEB, phase="Failed", state="terminated"), False, id="by the kubelet"),
    ],
)
def test_a_deleted_pod(family: IPFamily, last_status: Any, stays_isolated: bool) -> None:
    async def test() -> None:
        async with isolated_web(family) as (api, passes):
            api.store(PODS, last_status)
            api.remove(f"{PODS}/web")
            api.store(PODS, pod("second", SECOND))
            await eventually(lambda: not passes(SECOND, OUTSIDE))
            assert passes(WEB, OUTSIDE) is not stays_isolated
            assert passes(OUTSIDE, WEB), "it was never isolated for ingress"

    on_loop(test)


@both_families
def test_a_restarted_agent_keeps_it_isolated_while_there_are_policies(family: IPFamily) -> None:
    async def test() -> None:
        async with isolated_web(family, SECOND) as (api, passes):
            assert not passes(SECOND, OUTSIDE)
            api.remove(f"{POLICIES}/p")
            await eventually(lambda: passes(SECOND, OUTSIDE))

    on_loop(test)


def test_the_next_pod_with_the_address_waits_until_it_is_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(policy_gate, "MAX_COURTESY", 3600.0)

    async def test() -> None:
        async with isolated_web(IPV4, SECOND) as (api, passes), asyncio.TaskGroup() as group:
            asking = group.create_task(policygate.ask(NODE, policygate.NewPod("shop", "db", SECOND, {})))
            for _ in range(2):
                await policygate.ask(NODE, policygate.NewPod("shop", "other", "10.200.0.9", {}))
            assert not asking.done()
            api.store(PODS, pod("db", SECOND, app="db"))
            await asking
            assert passes(SECOND, OUTSIDE)

    on_loop(test)


def test_a_pod_with_a_new_sandbox_leaves_no_verdict_behind() -> None:
    async def test() -> None:
        async with isolated_web(IPV4) as (api, passes):
            api.store(PODS, pod("web", SECOND))
            await eventually(lambda: not passes(SECOND, OUTSIDE))
            assert passes(WEB, OUTSIDE)

    on_loop(test)


def test_the_oldest_verdicts_go_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deletedpods, "MAX_ELEMENTS", 1)
    deleted = deletedpods.DeletedPods([(FROM_PODS, WEB), (FROM_PODS, SECOND)])
    deleted.added_to(compile_policies([], [], {}, NODE), {})
    assert deleted.addresses == {SECOND}


def test_only_an_update_that_can_change_a_rule_starts_a_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    @on_loop
    async def _() -> None:
        async with isolated_web(IPV4) as (api, passes):
            requests, touch = [], Reconciler.touch
            monkeypatch.setattr(Reconciler, "touch", lambda self: (requests.append(self), touch(self)))
            for state in ("waiting", "running", "waiting"):
                api.store(PODS, pod("web", WEB, state=state))
            api.store(PODS, pod("web", WEB, app="other"))
            await eventually(lambda: passes(WEB, OUTSIDE))
            assert len(requests) == 1
