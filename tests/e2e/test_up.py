"""`make up` ends with three members, three apiservers and three Ready nodes. It can be repeated."""

from __future__ import annotations

import re

from tests.e2e.cluster import Cluster


def test_nodes_are_ready(cluster: Cluster) -> None:
    text = cluster.kubectl("get", "nodes", "-o", "wide")
    assert re.findall(r"^(worker-\d) +Ready ", text, re.M) == ["worker-0", "worker-1", "worker-2"], text
    assert "10.240.0.21" in text
    assert "containerd://" in text


def test_members_agree(cluster: Cluster) -> None:
    rows = cluster.etcdctl("controller-0", "member", "list").splitlines()
    assert len(rows) == 3
    assert all(", started, controller-" in row for row in rows), rows


def test_status_shows_the_cluster(cluster: Cluster) -> None:
    text = cluster.hardway("status")
    assert len(re.findall(r"^(controller|worker|balancer)\S* +\S+ +\w+ +running ", text, re.M)) == 31, text
    assert len(re.findall(r"^controller-\d +\w+ +leader +\d+ +\d+ ", text, re.M)) == 1, text
    assert len(re.findall(r"^controller-\d +https://\S+ +ready", text, re.M)) == 3, text
    assert len(re.findall(r"^worker-\d +Ready", text, re.M)) == 3, text
    cluster.kubectl("wait", "pods", "--all", "-n", "kube-system", "--for=condition=Ready", "--timeout=120s")
    count = len(cluster.get("pods", "-n", "kube-system")["items"])
    assert re.search(rf"^kube-system +Running +{count} +Ready$", cluster.hardway("status"), re.M)


def test_up_again_changes_nothing(cluster: Cluster) -> None:
    before = cluster.kubectl("get", "pods", "-n", "kube-system", "-o", "name")
    cluster.hardway("up")
    assert cluster.kubectl("get", "pods", "-n", "kube-system", "-o", "name") == before


def test_every_apiserver_serves_and_the_service_lists_them(cluster: Cluster) -> None:
    for number in range(3):
        cluster.on_host(
            f"controller-{number}",
            "curl", "-fsS", "--cacert", "/etc/kubernetes/pki/ca.pem", f"https://10.240.0.1{number}:6443/readyz",
        )  # fmt: skip
    endpoints = cluster.get("endpoints", "kubernetes")
    addresses = sorted(each["ip"] for each in endpoints["subsets"][0]["addresses"])
    assert addresses == ["10.240.0.10", "10.240.0.11", "10.240.0.12"]


def test_pki_status_lists_expiry(cluster: Cluster) -> None:
    text = cluster.hardway("pki", "status")
    assert "system:kube-scheduler" in text or "scheduler" in text
    assert re.search(r"20\d\d-\d\d-\d\d", text), text
