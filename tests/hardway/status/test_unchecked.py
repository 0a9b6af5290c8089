"""`status` does not pass a check because there was nothing to test, or because the test could not run."""

from __future__ import annotations

from dataclasses import replace

import pytest

from componentbase import wellknown
from deploy.hosts.inspection import NOT_TRIED
from hardway.status import daemons
from kubeclient.resources import NODES
from tests.hardway.status.world import World
from tests.hardway.why import cluster

pytestmark = pytest.mark.medium
WORKER = "worker-0"


@pytest.mark.parametrize("has_host_network_pod", [False, True], ids=["evicted", "quota"])
def test_dns_without_a_pod_degrades_the_cluster(world: World, has_host_network_pod: bool) -> None:
    """No pod is left that could send a query, as after a NoExecute taint or with a quota of 0 pods."""
    if has_host_network_pod:
        world.api.objects.append(cluster.pod({"podIP": "10.240.0.20"}, nodeName=WORKER, hostNetwork=True))
    assert world.status()["state"] == "healthy"
    world.dns_endpoints["endpoints"] = []
    found = world.status()
    assert (found["code"], found["cause"]) == (4, "the DNS Service has no ready pod")


def test_dns_without_a_service_degrades_the_cluster_unless_it_is_left_out(world: World) -> None:
    world.api.objects.remove(world.dns_service)
    assert world.status()["cause"] == "no Service has the address of cluster DNS, 10.32.0.10"
    world.topology = replace(world.topology, left_out=frozenset({"dns"}))
    assert world.status()["state"] == "healthy"


@pytest.mark.parametrize(("outcome", "state"), [("response code 2", "degraded"), (NOT_TRIED, "unknown")])
def test_a_node_without_pods_sends_its_own_query(world: World, outcome: str, state: str) -> None:
    world.hosts[WORKER].outcomes[53] = outcome
    found = world.status()
    assert found["state"] == state and outcome in found["cause"]


def test_a_node_without_pods_needs_its_route(three: World) -> None:
    ready = cluster.conditions(Ready="True")
    three.api.objects[1] = cluster.made(NODES, "worker-1", status=ready, spec={"podCIDR": "10.200.1.0/24"})
    assert "there is no route to 10.200.1.0/24 (the pods of worker-1)" in three.status()["cause"]


def test_a_worker_without_a_node_degrades_the_cluster(three: World) -> None:
    del three.api.objects[0]
    assert three.status()["cause"] == "worker-0: its kubelet runs, but the API has no Node with its name"


def test_a_health_endpoint_that_cannot_be_queried_leaves_the_state_unknown(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(daemons, "TIMEOUT", 0.5)
    del world.hosts["controller-0"].ports[wellknown.SCHEDULER_PORT]
    found = world.status()
    assert (found["code"], found["state"]) == (1, "unknown")
    assert found["cause"].startswith("scheduler on controller-0: /healthz on port 10259 could not be queried")
