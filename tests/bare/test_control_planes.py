"""Three control-plane nodes of kubeadm: the loss of one, and the restore of docs/kubeadm.md."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from deploy import ROOT
from tests.bare.hosts import Hosts, raised
from tests.support import pages

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(6),
    pytest.mark.needs("root", "kubeadm", "kubectl>=1.25", "etcdctl"),
    pytest.mark.timeout(1800),
]

NODES = ("server", "node-0", "node-1")
PKI = "/etc/kubernetes/pki/etcd"
ETCDCTL = (
    "kubectl -n kube-system exec etcd-node-0 -- etcdctl --endpoints https://127.0.0.1:2379 "
    f"--cacert {PKI}/ca.crt --cert {PKI}/server.crt --key {PKI}/server.key"
)
WAITING_POD = """kubectl run waiting --image busybox --override-type strategic --overrides '{"spec": {
    "containers": [{"name": "waiting", "readinessProbe": {"exec": {"command": ["ls", "/ready"]}}}]
}}' -- sleep 9999"""
AWAIT_POD = "kubectl wait --for condition=Ready --timeout 2m pod/waiting"


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with raised(tmp_path_factory.mktemp("control-planes"), ["kubeadm", "kubectl"]) as made:
        made.tool("bare", "up", "--kubeadm", "--control-planes", "3")
        yield made


def assert_three_healthy_voters(hosts: Hosts) -> None:
    hosts.sh("node-0", f"eventually {ETCDCTL} endpoint health --cluster")
    members = json.loads(hosts.sh("node-0", f"{ETCDCTL} member list -w json"))["members"]
    assert sorted(each["name"] for each in members if not each.get("isLearner")) == sorted(NODES)


def run_job(hosts: Hosts, name: str) -> None:
    """It needs the API, a leading manager, a leading scheduler and a kubelet."""
    hosts.sh("jumpbox", f"kubectl create job {name} --image busybox -- true")
    hosts.sh("jumpbox", f"kubectl wait --for condition=Complete --timeout 4m job/{name}")


def test_the_cluster_outlives_its_first_node(hosts: Hosts) -> None:
    assert_three_healthy_voters(hosts)
    hosts.hardway("exec", "server", "--", "systemctl", "poweroff", "--force", "--force")
    hosts.sh("jumpbox", "eventually sh -c 'kubectl get node server | grep NotReady'")
    run_job(hosts, "with-two")
    hosts.must("up")
    hosts.sh("jumpbox", "eventually kubectl --server https://server:6443 get job with-two")
    hosts.sh("jumpbox", "kubectl wait --for condition=Ready --timeout 4m nodes --all")
    assert_three_healthy_voters(hosts)


def test_a_snapshot_restores_all_members(hosts: Hosts) -> None:
    blocks = dict(pages.RUN.findall((ROOT / "docs/kubeadm.md").read_text()))
    hosts.sh("jumpbox", "kubectl create configmap saved")
    hosts.sh("jumpbox", WAITING_POD)
    hosts.sh("server", blocks["save"])
    hosts.sh("jumpbox", f"eventually kubectl exec waiting -- touch /ready; {AWAIT_POD}")
    hosts.sh("jumpbox", "kubectl delete configmap saved; kubectl create configmap later")
    hosts.sh("jumpbox", "scp server:snapshot.db .; scp snapshot.db node-0:; scp snapshot.db node-1:")
    for step in ("stop", "restore_member", "start"):
        for node in NODES:
            hosts.sh(node, blocks[step])
    for node in NODES:
        listed = f"eventually kubectl --server https://{node}:6443 get configmaps -o name"
        assert hosts.sh("jumpbox", listed).split() == ["configmap/kube-root-ca.crt", "configmap/saved"]
    hosts.sh("jumpbox", AWAIT_POD)  # in the snapshot it is not ready, so its kubelet must report again
    run_job(hosts, "restored")
    assert_three_healthy_voters(hosts)
    for node in NODES:
        logs = "{ journalctl; cat /var/log/pods/*/*/*.log; } | { grep -B 3 -A 30 Traceback || true; }"
        assert hosts.sh(node, logs) == ""
