"""The Lease by which each API server shows that it runs (KEP-1965). Pure.

Upstream: the hooks `start-kube-apiserver-identity-lease-controller` and `-garbage-collector`.
"""

from __future__ import annotations

from apimachinery import meta, objects
from apimachinery.objects import Object
from apiserver.auth.jwksmetrics import server_id

NAMESPACE = "kube-system"
LABEL, COMPONENT = "apiserver.kubernetes.io/identity", "kube-apiserver"
RENEW_SECONDS = 10.0
DURATION_SECONDS = 3600


def lease_of(hostname: str, run_id: str, now: float) -> Object:
    """A server's Lease, renewed now. Its name outlasts a restart, and its holder does not."""
    name = server_id(hostname)
    labels = {LABEL: COMPONENT, "kubernetes.io/hostname": hostname}
    if meta.label_value(hostname):  # a host name can be longer than a label
        del labels["kubernetes.io/hostname"]
    return {
        "kind": "Lease",
        "apiVersion": "coordination.k8s.io/v1",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels},
        "spec": {
            "holderIdentity": f"{name}_{run_id}",
            "leaseDurationSeconds": DURATION_SECONDS,
            "renewTime": objects.format_micro_time(now),
        },
    }


def is_expired(lease: Object, now: float) -> bool:
    """True for the Lease of an API server that has stopped renewing it."""
    if objects.namespace(lease) != NAMESPACE or objects.labels(lease).get(LABEL) != COMPONENT:
        return False
    spec = objects.spec(lease)
    duration: int = spec.get("leaseDurationSeconds", 0)
    return objects.parse_time(spec.get("renewTime")) + duration < now
