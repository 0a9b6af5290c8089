"""A cluster gains IPv6, keeps what it had, and then serves both families. The tests build on each other."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.e2e.cluster import SMALL, Cluster, eventually

NO_ADDONS = {"storage": False, "metrics": False, "ingress": False, "webui": False}
pytestmark = [
    pytest.mark.own_cluster(hosts=SMALL, addons=NO_ADDONS),
    pytest.mark.needs("ipv6", "ip6tables"),
    pytest.mark.minutes(3),
]
HOST_PORT = 8081


def start_with(cluster: Cluster, **network: str) -> None:
    cluster.hardway("down")
    document = yaml.safe_load(cluster.topology.read_text())
    document["network"] |= network
    cluster.topology.write_text(yaml.safe_dump(document))
    cluster.hardway("up")


def start_server(cluster: Cluster, name: str, node: str) -> None:
    container = {
        "name": name,
        "image": "busybox:1.35",
        "command": ["sh", "-c", "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"],
        "ports": [{"containerPort": 8080, "hostPort": HOST_PORT}],
    }
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": spec,
    }
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(pod))
    cluster.kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=100s")


def addresses(cluster: Cluster, pod: str) -> list[str]:
    return [each["ip"] for each in cluster.get("pod", pod)["status"]["podIPs"]]


def reaches(cluster: Cluster, pod: str, address: str, port: int = 8080) -> bool:
    server = f"[{address}]" if ":" in address else address
    command = f"timeout 3 wget -q -O /dev/null 'http://{server}:{port}/' && echo reached; true"
    return "reached" in cluster.kubectl("exec", pod, "--", "sh", "-c", command)


def test_an_existing_cluster_gains_ipv6(cluster: Cluster) -> None:
    start_server(cluster, "one", "worker-0")
    start_server(cluster, "two", "worker-1")
    cluster.kubectl("expose", "pod", "two", "--port=8080")
    cluster.kubectl("label", "node", "worker-1", "disk=ssd")
    old_address = cluster.get("service", "two")["spec"]["clusterIP"]
    old_range = cluster.get("node", "worker-1")["spec"]["podCIDR"]

    start_with(cluster, ipFamily="dual")
    node = cluster.get("node", "worker-1")
    assert node["metadata"]["labels"]["disk"] == "ssd"
    assert node["spec"]["podCIDRs"][0] == old_range and node["spec"]["podCIDRs"][1].endswith("/64")
    assert len(cluster.get("servicecidr", "kubernetes")["spec"]["cidrs"]) == 2
    eventually(
        "both pods have both families",
        lambda: len(addresses(cluster, "one") + addresses(cluster, "two")) == 4,
    )

    assert cluster.get("service", "two")["spec"]["clusterIPs"] == [old_address]
    cluster.kubectl("patch", "service", "two", "-p", '{"spec": {"ipFamilyPolicy": "PreferDualStack"}}')
    kept, added = cluster.get("service", "two")["spec"]["clusterIPs"]
    assert kept == old_address
    eventually(
        "the Service serves both", lambda: all(reaches(cluster, "one", each) for each in (kept, added))
    )
    assert f"[{added}]:8080 becomes" in cluster.hardway("trace", "-6", "one", "svc/two")


def test_a_host_port_serves_both_families(cluster: Cluster) -> None:
    assert reaches(cluster, "one", "10.240.0.21", HOST_PORT)
    assert reaches(cluster, "one", "fd00:10:240::21", HOST_PORT)


def test_a_policy_holds_for_both_families(cluster: Cluster) -> None:
    def reached() -> list[bool]:
        return [reaches(cluster, "one", address) for address in addresses(cluster, "two")]

    def allow(*peers: object) -> None:
        spec = {"podSelector": {"matchLabels": {"app": "two"}}, "ingress": [{"from": list(peers)}]}
        head = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "two"}}
        cluster.kubectl("apply", "-f", "-", stdin=json.dumps({**head, "spec": spec}))

    allow({"podSelector": {"matchLabels": {"app": "other"}}})
    eventually("both are closed", lambda: reached() == [False, False])
    allow({"ipBlock": {"cidr": "fd00:10:200::/56"}})
    eventually("only IPv6 is open", lambda: reached() == [False, True])
    allow({"podSelector": {"matchLabels": {"app": "one"}}})
    eventually("both are open", lambda: reached() == [True, True])
    cluster.kubectl("delete", "networkpolicy", "two")


def test_a_partition_cuts_both_families(cluster: Cluster) -> None:
    targets = addresses(cluster, "two")
    cluster.hardway("chaos", "partition", "worker-1", "--from", "worker-0", "--detach")
    try:
        assert not any(reaches(cluster, "one", address) for address in targets)
    finally:
        cluster.hardway("chaos", "undo")
    eventually("the link is back", lambda: all(reaches(cluster, "one", address) for address in targets))


def test_smoke(cluster: Cluster) -> None:
    assert "14 passed, 0 failed" in cluster.hardway("smoke")


def test_smoke_with_iptables_and_the_embedded_runtime(cluster: Cluster) -> None:
    cluster.topology.write_text(cluster.topology.read_text().replace("runtime: auto", "runtime: embedded"))
    start_with(cluster, proxyMode="iptables")
    assert "14 passed, 0 failed" in cluster.hardway("smoke")
