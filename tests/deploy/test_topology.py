"""The topology file: parsed values, and errors that name the invalid field."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.bringup import clusters
from deploy.plan import sizes
from deploy.topology import TOPOLOGIES, TopologyError, load, parse

TOPOLOGY: dict[str, Any] = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())


def test_the_default_cluster_is_that_of_the_hard_way() -> None:
    lab = load(TOPOLOGIES / "lab.yaml")
    assert [(host.name, host.address) for host in lab.by_role("controller")] == [
        (f"controller-{n}", f"10.240.0.1{n}") for n in range(3)
    ]
    assert [(host.name, host.address) for host in lab.by_role("worker")] == [
        (f"worker-{n}", f"10.240.0.2{n}") for n in range(3)
    ]
    assert (lab.server, lab.outside_server) == ("https://10.240.0.30:6443", "https://127.0.0.1:6443")
    assert (lab.network.service_ip, lab.network.cluster_dns) == ("10.32.0.1", "10.32.0.10")


def test_certificates_name_what_the_topology_names() -> None:
    names = load(TOPOLOGIES / "lab.yaml").cluster_names()
    assert {"10.32.0.1", "10.240.0.10", "10.240.0.30", "127.0.0.1"} <= set(names.apiserver_ips())
    assert set(names.workers) == {"worker-0", "worker-1", "worker-2"}


def changed(change: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
    document = copy.deepcopy(TOPOLOGY)
    change(document)
    return document


def host(index: int, **fields: Any) -> Callable[[dict[str, Any]], object]:
    return lambda document: document["hosts"][index].update(fields)


def network(**fields: Any) -> Callable[[dict[str, Any]], object]:
    return lambda document: document["network"].update(fields)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda d: d.pop("name"), "name: required"),
        (lambda d: d.update(name="A lab"), "name: must be a lower-case DNS name"),
        (lambda d: d.update(colour="red"), "colour: unknown field"),
        (lambda d: d.update(controlPlane="pod"), "controlPlane: must be one of units, pods"),
        (lambda d: d.update(hosts=[]), "hosts: must not be empty"),
        (lambda d: d.update(network=[1]), r"network: must be a mapping"),
        (lambda d: d["hosts"].pop(), "hosts: exactly one balancer is needed"),
        (lambda d: d.update(hosts=d["hosts"][3:]), "hosts: at least one controller is needed"),
        (host(0, name="a" * 64), r"hosts\[0\].name: .* at most 63 characters"),
        (
            host(1, role="master"),
            r"hosts\[1\].role: must be one of controller, worker, balancer, controller.worker, not",
        ),
        (host(2, address="10.240.0.300"), r"hosts\[2\].address: '10.240.0.300' is not an IPv4 address"),
        (
            host(2, address="10.9.0.3"),
            r"hosts\[2\].address: 10.9.0.3 must be a free address in 10.240.0.0/24",
        ),
        (host(2, address="10.240.0.1"), r"hosts\[2\].address: 10.240.0.1 must be a free address"),
        (host(2, address="10.240.0.10"), r"hosts\[2\].address: 10.240.0.10 appears twice"),
        (host(2, name="controller-0"), r"hosts\[2\].name: controller-0 appears twice"),
        (host(3, podCIDR="10.9.0.0/24"), r"hosts\[3\].podCIDR: must be a /24 of network.pods"),
        (host(3, memory="1G"), r"hosts\[3\].memory: unknown field"),
        (
            network(services="10.200.4.0/24", clusterDNS="10.200.4.10"),
            "network.services: overlaps network.pods",
        ),
        (network(clusterDNS="10.33.0.10"), "network.clusterDNS: must be within network.services"),
        (network(nodeMaskSize=16), "network.nodeMaskSize: must be between 17 and 30"),
        (network(router="10.240.0.1/99"), "network.router: '10.240.0.1/99' is not an address with a prefix"),
        (network(pods="10.200.0.1/16"), "network.pods: '10.200.0.1/16' is not an IPv4 network"),
        (network(podNetwork="vxlan"), "network.podNetwork: must be one of routes, overlay"),
        (network(pods="vxlan"), "network.pods: 'vxlan' is not an IPv4 network"),
        (lambda d: d.update(outside="127.0.0.1"), "outside: '127.0.0.1' is not address:port"),
        (lambda d: d.update(outside="moon:6443"), "outside: 'moon:6443' is not address:port"),
        (lambda d: d.update(units={"etcdlite": {"cmd": "x"}}), r"units.etcdlite.cmd: unknown field"),
        (
            lambda d: d.update(units={"etcdlite": {"flags": ["v"]}}),
            r"units.etcdlite.flags: must be a mapping",
        ),
    ],
)
def test_refusals(change: Callable[[dict[str, Any]], object], message: str) -> None:
    with pytest.raises(TopologyError, match=message):
        parse(changed(change))


@pytest.mark.parametrize(
    ("fields", "way"),
    [
        ({"pods": "overlay"}, "overlay"),
        ({"pods": "routes"}, "routes"),
        ({"podNetwork": "overlay"}, "overlay"),
        ({}, "routes"),
    ],
)
def test_the_way_between_pods(fields: dict[str, str], way: str) -> None:
    found = parse(changed(network(**fields))).network
    assert (found.pod_network, str(found.pods)) == (way, "10.200.0.0/16")


def test_the_file_is_named(tmp_path: Path) -> None:
    path = tmp_path / "broken.yaml"
    path.write_text("name: [")
    with pytest.raises(TopologyError, match=r"broken\.yaml:1: not YAML"):
        load(path)
    path.write_text("{name: lab, hosts: []}")
    with pytest.raises(TopologyError, match=r"broken\.yaml:1: hosts: must not be empty"):
        load(path)


def test_host_ports_open_on_the_loopback() -> None:
    dns = {
        "port": 53,
        "protocol": "udp",
        "host": "worker-1",
        "listenAddress": "127.0.0.5",
        "listenPort": 1053,
    }
    found = parse({**TOPOLOGY, "hostPorts": [{"port": 80}, dns]}).host_ports
    assert list(map(str, found)) == ["TCP:127.0.0.1:80::80", "UDP:127.0.0.5:1053:10.240.0.21:53"]


@pytest.mark.parametrize(
    ("second", "message"),
    [
        ({"port": 81, "host": "worker-9"}, "there is no host worker-9"),
        ({"port": 80, "protocol": "UDP"}, "required for UDP"),
        ({"port": 81, "listenPort": 80}, "choose another `listenPort`"),
        ({"port": 81, "listenAddress": "::"}, "not an IPv4 address"),
        ({"port": 65536}, "65535"),
    ],
)
def test_a_wrong_host_port_is_refused(second: dict[str, Any], message: str) -> None:
    with pytest.raises(TopologyError, match=rf"hostPorts\[1\].*{message}"):
        parse({**TOPOLOGY, "hostPorts": [{"port": 80}, second]})


def test_a_file_without_hosts_changes_only_what_it_names(tmp_path: Path) -> None:
    (file := tmp_path / "one.yaml").write_text("tracing: true")
    assert load(file) == replace(load(clusters.DEFAULT), tracing=True)
    file.write_text("{name: two, network: {router: 10.9.0.1/24}}")
    found = load(file)
    assert found.outside == parse(sizes.named(clusters.read(clusters.DEFAULT), "two")).outside
    assert found.network.load_balancers and found.hosts[0].address == "10.9.0.10"
    assert parse(clusters.read(file)) == parse({"name": "two", "network": {"router": "10.9.0.1/24"}})


@pytest.mark.parametrize(
    ("document", "message"),
    [
        ({"featureGates": {"Imagevolume": True}}, "unrecognized feature gate"),
        ({"featureGates": {"ContainerCheckpoint": True}}, "is not implemented"),
        ({"featureGates": {"ContainerStopSignals": True}}, "only the API server has it"),
        ({"kubernetesVersion": "1.20"}, "is not a version from 1.34"),
        ({"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}, "hardway-kind create cluster"),
    ],
)
def test_a_setting_that_would_have_no_effect_is_refused(document: dict[str, object], message: str) -> None:
    with pytest.raises(TopologyError, match=message):
        parse(document)
