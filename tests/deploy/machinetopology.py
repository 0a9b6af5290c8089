"""A topology with real machines, and facts about them."""

from __future__ import annotations

from typing import Any

from deploy import addons, advice, topology

NETWORK = {
    "router": "10.0.0.1/24",
    "pods": "10.200.0.0/16",
    "services": "10.32.0.0/24",
    "clusterDNS": "10.32.0.10",
}
HOSTS = [
    {"name": "controller-0", "role": "controller", "machine": "ssh://admin@10.0.0.10"},
    {"name": "controller-1", "role": "controller", "machine": "ssh://root@10.0.0.11:2222"},
    {"name": "worker-0", "role": "worker", "machine": "ssh://worker.example.org", "address": "10.0.0.20"},
    {"name": "balancer", "role": "balancer", "machine": "ssh://10.0.0.30"},
]
DOCUMENT: dict[str, Any] = {"name": "far", "network": NETWORK, "hosts": HOSTS}
FAR = topology.parse(DOCUMENT)
VALUES = dict.fromkeys(("CLUSTER_DNS", "CLUSTER_DOMAIN", "DNS_IMAGE", "METRICS_PORT", "CLUSTER_CA"), "x")
VALUES |= {"INGRESS_PORTS": "[]", **addons.storage_values(), **addons.advice_values(advice.Cluster())}
GOOD = {
    "machine": "x86_64",
    "libc": "glibc 2.41",
    "init": "systemd",
    "time": 100.5,
    "absent": [],
    "free": {"/opt/hardway": 5 << 30},
    "ports": {"22": "sshd"},
    "host": "",
    "ca": "",
    "obstacles": {},
    "store": False,
    "editedKey": "",
    "active": [],
    "blobs": [],
}
