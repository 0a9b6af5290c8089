"""The goals of `up` that change a node or its host: pod ranges, static pods and labels."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy import topology
from deploy.access.goals import Goal
from deploy.addons import table
from deploy.addons.folders import REMOVED, Folders
from deploy.bringup import apiclients, drain, dualstack
from deploy.bringup.goals import DNS_SERVICE, HANDED_OVER, HOST_PORTS, Goals, applied
from deploy.bringup.plan import METRICS_POD, Plan
from deploy.gateway.plan import REPORT
from deploy.gateway.services import HOST_PORT
from deploy.hosts import staticpods
from deploy.plan import configs
from deploy.topology import Topology
from tests.deploy import machines
from tests.deploy.bringup.livecluster import NODES, LiveCluster
from tests.deploy.bringup.stubhosts import DOCUMENT, SMALL, StubHosts, TemporaryState
from tests.support.memoryapi import Server

pytestmark = pytest.mark.medium
DUAL = topology.parse(DOCUMENT | {"runtime": "auto", "network": DOCUMENT["network"] | {"ipFamily": "dual"}})
PODS = replace(SMALL, control_plane="pods")
RANGES, NODE = ["10.200.1.0/24", "fd00:10:200:1::/64"], f"{NODES}/worker-0"


def goals_of(cluster: Topology, hosts: StubHosts, *, holds: bool = False) -> dict[str, Goal]:
    """Start the hosts, and return the goals by name. An image is imported once its goal has been probed."""
    state = hosts.state
    if not hosts.up():
        state.with_keys()
        hosts.start(cluster, *(host.name for host in cluster.hosts if holds or host.role != "balancer"))
    images = Mock()
    for building, name in ((images.basic, "basic"), (images.dns, "DNS")):
        building.name, building.work.lacking.return_value = name, None
    plan = Plan(replace(cluster, runtime="embedded"), state)
    return {goal.name: goal for goal in Goals(plan, images, "2026-01-01T12:00:00Z", holds).all()}


def test_up_waits_until_the_gateway_has_opened_the_host_ports(
    hosts: StubHosts, cluster: LiveCluster, state: TemporaryState
) -> None:
    assert HOST_PORTS not in goals_of(SMALL, hosts)
    ports = topology.parse(DOCUMENT | {"hostPorts": [{"port": 80}]}).host_ports
    published = goals_of(replace(SMALL, host_ports=ports), hosts)[HOST_PORTS].probe
    assert published() == "the gateway has not opened them yet"
    (folder := state.host(topology.ROUTER) / "var-lib").mkdir(parents=True, exist_ok=True)
    (folder / Path(REPORT).name).write_text(json.dumps([{"kind": HOST_PORT}]))
    assert published() is None


@pytest.mark.parametrize(("renewed", "counts"), [("11:59:59.999999", False), ("12:00:00.300000", True)])
def test_a_lease_counts_from_the_second_in_which_up_began(
    hosts: StubHosts, cluster: LiveCluster, renewed: str, counts: bool
) -> None:
    ready = goals_of(SMALL, hosts)["worker-0: node Ready"].probe
    lease = {"metadata": {"name": "worker-0"}, "spec": {"renewTime": f"2026-01-01T{renewed}Z"}}
    cluster.server.create("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases", lease)
    assert ready() == (None if counts else "its kubelet has not renewed its lease yet")


def test_a_node_gets_its_network_once_it_has_a_range(
    hosts: StubHosts, cluster: LiveCluster, state: TemporaryState
) -> None:
    configure = goals_of(SMALL, hosts)["worker-0: pods' network configured"].probe
    assert configure() == "the node has no podCIDR yet"
    cluster.server.call("PATCH", NODE, {"spec": {"podCIDR": RANGES[0]}})
    assert configure() is None and cluster.server.writes == []
    assert RANGES[0] in (state.host("worker-0") / configs.CNI_CONF[1:]).read_text()
    drain.stop_host(state, "worker-0")
    assert configure() == "host worker-0 is not up"


@pytest.mark.parametrize(
    ("failing", "is_applied", "kubelet_is_first"),
    [
        ("", False, False),
        ("DELETE", False, False),
        ("DELETE", True, True),
        ("POST", False, False),
        ("POST", True, False),
    ],
)
def test_a_node_with_one_range_is_made_again_for_dual_stack(
    hosts: StubHosts,
    server: Server,
    state: TemporaryState,
    failing: str,
    is_applied: bool,
    kubelet_is_first: bool,
) -> None:
    configure = goals_of(DUAL, hosts)["worker-0: pods' network configured"].probe
    server.create(
        NODES, {"metadata": {"name": "worker-0", "labels": {"disk": "ssd"}}, "spec": {"unschedulable": True}}
    )
    assert configure() == "the node has no podCIDR yet" and server.writes == []
    server.call("PATCH", NODE, {"spec": {"podCIDR": RANGES[0]}})
    if failing:
        server.fail(failing, 500, is_applied=is_applied)
        assert configure() == "500: the test's fault"
    if kubelet_is_first:
        server.create(NODES, {"metadata": {"name": "worker-0", "labels": {"own": "label"}}})
    assert configure() == "the node has no podCIDR yet"
    node = server.find(NODE)
    assert node["metadata"]["labels"] == {"disk": "ssd"} | ({"own": "label"} if kubelet_is_first else {})
    assert node["spec"]["unschedulable"] and "podCIDR" not in node["spec"]
    assert hosts.journal("stop", "start") == ["worker-0 stop kubelet", "worker-0 start kubelet"]
    server.call("PATCH", NODE, {"spec": {"podCIDR": RANGES[0], "podCIDRs": RANGES}})
    assert configure() is None and not (state.host("worker-0") / dualstack.OLD_NODE).exists()
    network = json.loads((state.host("worker-0") / configs.CNI_CONF[1:]).read_text())
    assert [each["subnet"] for [each] in network["plugins"][0]["ipam"]["ranges"]] == RANGES


def test_static_pods_are_written_once_the_controller_has_their_images(
    hosts: StubHosts, cluster: LiveCluster, state: TemporaryState
) -> None:
    goals, manifests = goals_of(PODS, hosts), state.host("controller-0") / staticpods.MANIFESTS[1:]
    assert [name for name in goals if "control plane" in name or "labelled" in name] == [
        "controller-0: manifests of the control plane written",
        "controller-0: node labelled",
    ]
    write = goals["controller-0: manifests of the control plane written"].probe
    for name in ("basic", "DNS"):
        assert write() == "its images are not imported yet"
        goals[f"controller-0: {name} imported"].probe()
    assert write() is None and len(list(manifests.iterdir())) == len(staticpods.COMPONENTS)
    Plan(PODS, state).stop_metrics()
    assert len(list(manifests.iterdir())) == len(staticpods.COMPONENTS) - 1
    assert not (state.host("controller-0") / METRICS_POD[1:]).exists()
    cluster.add_node("controller-0")
    assert goals["controller-0: node labelled"].probe() is None
    labels = cluster.server.find(f"{NODES}/controller-0")["metadata"]["labels"]
    assert staticpods.NODE_LABELS.items() <= labels.items()
    drain.stop_host(state, "controller-0")
    assert write() == "host controller-0 is not up"


@pytest.mark.usefixtures("server")
def test_held_units_are_released_only_where_there_are_any(hosts: StubHosts, state: TemporaryState) -> None:
    release = goals_of(SMALL, hosts, holds=True)[apiclients.STARTED].probe
    assert apiclients.STARTED not in goals_of(SMALL, hosts)
    hosts.change("worker-0", "kubelet", state="waiting", last_exit="exit code 1")
    hosts.change("worker-1", "kubelet", state="waiting")
    assert (
        release() is None and hosts.journal() == ["worker-1 release"] and hosts.not_running("worker-1") == []
    )
    drain.stop_host(state, "balancer")
    assert release() == "host balancer is not up"


@pytest.mark.parametrize(
    ("holder", "renewed", "is_released"),
    [
        ("controller-0_1f", "2026-01-01T11:59:59.900000Z", True),
        ("controller-0_1f", "2026-01-01T12:00:00.100000Z", False),
        ("controller-0", "2026-01-01T11:00:00.000000Z", False),
        ("worker-0_1f", "2026-01-01T11:00:00.000000Z", False),
        ("laptop_1f", "2026-01-01T11:00:00.000000Z", False),
    ],
)
def test_only_the_leases_of_daemons_that_are_gone_are_released(
    hosts: StubHosts, server: Server, holder: str, renewed: str, is_released: bool
) -> None:
    spec = {"holderIdentity": holder, "renewTime": renewed, "leaseDurationSeconds": 15}
    server.create(apiclients.LEASES, {"metadata": {"name": "kube-scheduler"}, "spec": spec})
    assert goals_of(SMALL, hosts, holds=True)[apiclients.STARTED].probe() is None
    expected = spec | {"holderIdentity": "" if is_released else holder}
    assert server.find(f"{apiclients.LEASES}/kube-scheduler")["spec"] == expected


def test_the_services_of_add_ons_come_before_their_pods_and_dns_comes_first(
    server: Server, hosts: StubHosts
) -> None:
    assert goals_of(SMALL, hosts)[DNS_SERVICE].probe() is None
    written = [each.partition("?")[0].split("/")[-2:] for each in server.writes]
    assert written == [["services", name] for name in ("kube-dns", "webui", "webui-tls")]


def test_the_manager_gets_all_add_ons_at_once_except_removed_ones(
    server: Server, hosts: StubHosts, state: TemporaryState
) -> None:
    """It would delete the objects of an add-on that is applied and not yet in its folder."""
    state.make()
    (folders := Folders(SMALL, state)).write("40-webui.yaml", REMOVED)
    goals = goals_of(SMALL, hosts)
    assert goals[DNS_SERVICE].probe() is None
    assert [each.partition("?")[0].split("/")[-2] for each in server.writes] == ["services"]
    for name in ("worker-0", "worker-1"):
        assert goals[applied(table.DNS)].probe() == "its image is not imported yet"
        goals[f"{name}: DNS imported"].probe()
    for addon in (each for each in table.ADDONS.values() if each.name != "40-webui"):
        server.fail("", 500)
        assert goals[applied(addon)].probe() == "500: the test's fault"
        assert goals[HANDED_OVER].probe() == f"waits for: {applied(addon)}"
        assert list(folders.copies()) == ["40-webui.yaml"]
        assert goals[applied(addon)].probe() is None
    server.fail("GET", 500)
    assert goals[HANDED_OVER].probe() == "500: the test's fault"
    assert goals[HANDED_OVER].probe() is None
    assert list(folders.copies()) == [f"{name}.yaml" for name in table.ADDONS]
    assert folders.removed() == {"40-webui"}


@pytest.mark.parametrize(
    ("name", "is_local", "stops"),
    [("30-metrics-server", True, True), ("30-metrics-server", False, False), ("40-webui", True, False)],
)
def test_only_the_local_metrics_servers_stop_with_their_add_on(
    server: Server, hosts: StubHosts, state: TemporaryState, name: str, is_local: bool, stops: bool
) -> None:
    state.with_keys()
    hosts.start(SMALL, "controller-0")
    Plan(SMALL if is_local else topology.parse(machines.DOCUMENT), state).withdraw(
        server.api, table.ADDONS[name]
    )
    assert hosts.journal() == ["controller-0 stop metricsserver"] * stops
