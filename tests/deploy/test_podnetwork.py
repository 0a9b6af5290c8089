"""`network.podNetwork`: what an overlay changes on the hosts, and switching from one way to the other."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.bringup import podnetwork
from deploy.gateway import plan
from deploy.plan import configs
from deploy.plan.units import units_for
from deploy.topology import TOPOLOGIES, Topology, load

ROUTES = load(TOPOLOGIES / "lab.yaml")
OVERLAY = replace(ROUTES, network=replace(ROUTES.network, pod_network="overlay"))
RANGE = "10.200.7.0/24"
WORKER = ("containerd", "kubelet", "kubeproxy")


def flags(topology: Topology, host: str, unit: str) -> dict[str, str]:
    found = units_for(topology, topology.host(host), cgroup_root="/x")
    return next((dict(each.flags) for each in found if each.name == unit), {})


def test_every_sender_to_pods_has_an_end_of_the_tunnels() -> None:
    assert flags(OVERLAY, "worker-1", "overlay")["node-ip"] == "10.240.0.21"
    router = next(each for each in plan.units(OVERLAY, {}) if each.name == "overlay")
    assert (router.flags["node-ip"], router.flags["netns"]) == ("10.240.0.1", "/run/hardway/router.netns")
    assert not flags(ROUTES, "worker-1", "overlay")
    assert "overlay" not in [each.name for each in plan.units(ROUTES, {})]


def test_either_the_cloud_has_the_routes_or_the_overlay() -> None:
    assert flags(OVERLAY, "controller-0", "cloudcontroller")["configure-cloud-routes"] == "false"
    assert "configure-cloud-routes" not in flags(ROUTES, "controller-0", "cloudcontroller")


def test_pods_leave_room_for_the_headers_of_the_tunnel() -> None:
    bridge = json.loads(configs.cni_conflist(RANGE, OVERLAY.network.pod_mtu))["plugins"][0]
    assert bridge["mtu"] == 1450
    assert "mtu" not in json.loads(configs.cni_conflist(RANGE, ROUTES.network.pod_mtu))["plugins"][0]


@pytest.mark.parametrize(
    ("before", "after", "kept"),
    [(ROUTES, ROUTES, True), (OVERLAY, OVERLAY, True), (ROUTES, OVERLAY, False), (OVERLAY, ROUTES, False)],
)
def test_no_pod_starts_with_the_interface_of_the_other_network(
    tmp_path: Path, before: Topology, after: Topology, kept: bool
) -> None:
    podnetwork.drop_outdated(tmp_path, after.network)
    file = tmp_path / "etc/cni/net.d/10-bridge.conflist"
    file.parent.mkdir(parents=True)
    file.write_text(configs.cni_conflist(RANGE, before.network.pod_mtu))
    podnetwork.drop_outdated(tmp_path, after.network)
    assert file.exists() == kept


@pytest.mark.parametrize("is_ours", [False, True])
def test_only_our_configuration_is_dropped_for_a_new_range(tmp_path: Path, is_ours: bool) -> None:
    podnetwork.drop_ours(tmp_path)
    file = tmp_path / "etc/cni/net.d/10-bridge.conflist"
    file.parent.mkdir(parents=True)
    file.write_text(configs.cni_conflist(RANGE) if is_ours else "{}")
    podnetwork.drop_ours(tmp_path)
    assert file.exists() is not is_ours


@pytest.mark.parametrize("content", ["", "{}", '{"plugins": []}', "[1]"])
def test_a_damaged_configuration_is_written_anew(tmp_path: Path, content: str) -> None:
    file = tmp_path / "etc/cni/net.d/10-bridge.conflist"
    file.parent.mkdir(parents=True)
    file.write_text(content)
    podnetwork.drop_outdated(tmp_path, ROUTES.network)
    assert not file.exists()
