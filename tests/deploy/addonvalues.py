"""The values that tests fill the add-ons with."""

from __future__ import annotations

from deploy import addons, advice

VALUES = {
    "CLUSTER_DNS": "10.32.0.10",
    "CLUSTER_DOMAIN": "cluster.local",
    "DNS_IMAGE": "docker.io/x/dns:1",
    "INGRESS_PORTS": "[]",
    "METRICS_PORT": "4443",
    "CLUSTER_CA": "UEVN",
    **addons.storage_values(),
    **addons.advice_values(advice.Cluster()),
}
