"""Standalone kubelets run three etcd members, and kubeadm builds a control plane on them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from componentbase.version import NEWEST
from tests.bare.hosts import Hosts, raised

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(3),
    pytest.mark.needs("root", "kubeadm", "kubectl>=1.25", "etcdctl"),
    pytest.mark.timeout(1800),
]

MEMBERS = {"server": "10.240.0.10", "node-0": "10.240.0.20", "node-1": "10.240.0.21"}
PKI = "/etc/kubernetes/pki"
KUBEADM = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
CLUSTER = {**KUBEADM, "kind": "ClusterConfiguration", "kubernetesVersion": NEWEST}
ROOMY = "--eviction-hard=memory.available<1Mi --image-gc-high-threshold=100"  # the disk may be nearly full
ETCDCTL = (
    f"etcdctl --endpoints https://10.240.0.10:2379 --cacert {PKI}/etcd/ca.crt "
    f"--cert {PKI}/apiserver-etcd-client.crt --key {PKI}/apiserver-etcd-client.key"
)


def start_member(hosts: Hosts, name: str) -> None:
    """The jumpbox has the CA. The member's kubelet gets another command line by a drop-in."""
    peers = ",".join(f"{member}=https://{address}:2380" for member, address in MEMBERS.items())
    etcd = {"local": {"extraArgs": [{"name": "initial-cluster", "value": peers}]}}
    hosts.sh("jumpbox", f"tar -c -C / {PKI[1:]}/etcd | ssh {MEMBERS[name]} tar -x -C /")
    hosts.sh(
        name,
        f"""
        /srv/downloads/kubeadm/install
        printf '%s\\n' '[Service]' ExecStart= \
            'ExecStart=/usr/bin/kubelet --pod-manifest-path=/etc/kubernetes/manifests {ROOMY}' \
            > /etc/systemd/system/kubelet.service.d/standalone.conf
        systemctl daemon-reload; systemctl restart kubelet
        echo '{json.dumps({**CLUSTER, "etcd": etcd})}' > /tmp/kubeadm.json
        for phase in 'certs etcd-server' 'certs etcd-peer' 'etcd local'; do
            kubeadm init phase $phase --config /tmp/kubeadm.json
        done
        """,
    )


def test_the_control_plane_stores_in_them_and_outlives_one(tmp_path: Path) -> None:
    external = {
        "endpoints": [f"https://{address}:2379" for address in MEMBERS.values()],
        "caFile": f"{PKI}/etcd/ca.crt",
        "certFile": f"{PKI}/apiserver-etcd-client.crt",
        "keyFile": f"{PKI}/apiserver-etcd-client.key",
    }
    with raised(tmp_path, ["kubeadm", "kubectl"]) as hosts:
        hosts.sh(
            "jumpbox",
            f"""
            /srv/downloads/kubeadm/install
            echo 'KUBELET_EXTRA_ARGS={ROOMY}' > /etc/default/kubelet
            for name in etcd-ca apiserver-etcd-client; do
                kubeadm init phase certs $name --kubernetes-version {NEWEST}
            done
            """,
        )
        for name in MEMBERS:
            start_member(hosts, name)
        hosts.sh("server", "eventually sh -c 'crictl ps | grep etcd'", timeout=600)
        hosts.sh("jumpbox", f"eventually {ETCDCTL} endpoint health --cluster")
        configuration = json.dumps({**CLUSTER, "etcd": {"external": external}})
        hosts.sh("jumpbox", f"echo '{configuration}' > /tmp/c.json; kubeadm init --config /tmp/c.json", 900)

        hosts.sh(
            "node-1", "rm /etc/kubernetes/manifests/etcd.yaml; eventually sh -c '! crictl ps | grep etcd'"
        )
        hosts.sh(
            "jumpbox", "eventually kubectl --kubeconfig /etc/kubernetes/admin.conf create namespace kept"
        )
        assert "kept" in hosts.sh("jumpbox", f"{ETCDCTL} get --keys-only /registry/namespaces/kept")
