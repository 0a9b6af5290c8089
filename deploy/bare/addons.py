"""Converts the built-in add-ons to manifests that can be applied to a kubeadm cluster.

Such a cluster has none of Hardway's units, so the files in `files/addons` add pods that replace them.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from apimachinery import yamldoc
from apimachinery.objects import Object
from controllers.addons.plan import MODE_LABEL
from deploy import addons, advice
from deploy.gateway.plan import OWN_REGISTRY
from deploy.plan.units import METRICS_PORT

PODS = Path(__file__).parent / "files/addons"
VALUES = {
    "DNS_IMAGE": f"{OWN_REGISTRY}/addons:1",
    "INGRESS_PORTS": addons.INGRESS_HOST_PORTS,
    "METRICS_PORT": str(METRICS_PORT),
    "CLUSTER_CA": "",
    **addons.storage_values(),
    **addons.advice_values(advice.Cluster()),  # `_objects` removes the messages
}


def _objects(addon: str) -> Iterator[Object]:
    """Yield an add-on's objects, stripped of references to the add-on manager and `hardway addons`."""
    for obj in addons.load(addon, VALUES):
        if not obj["kind"].startswith("ValidatingAdmissionPolicy"):
            del obj["metadata"]["labels"][MODE_LABEL]
            obj["metadata"].get("annotations", {}).pop(addons.HINT_FOR_HELM, None)
            obj["metadata"] = {key: value for key, value in obj["metadata"].items() if value}
            yield obj


def _metrics() -> Iterator[Object]:
    """Yield the metrics server's objects, adapted for a pod with a service account and self-signed TLS."""
    for obj in _objects("30-metrics-server"):
        if obj["metadata"]["name"] == "system:metrics-server-leader":
            continue
        if "subjects" in obj:
            obj["subjects"] = [
                {"kind": "ServiceAccount", "name": "metrics-server", "namespace": "kube-system"}
            ]
        elif obj["kind"] == "Service":
            obj["spec"]["selector"] = {"k8s-app": "metrics-server"}
        elif obj["kind"] == "APIService":
            del obj["spec"]["caBundle"]
            obj["spec"]["insecureSkipTLSVerify"] = True
        yield obj


def _text(objects: Iterator[Object]) -> str:
    return b"---\n".join(map(yamldoc.write, objects)).decode()


def manifests() -> dict[str, str]:
    """Return the add-on manifests for a kubeadm cluster, keyed by file name."""
    return {
        "metrics.yaml": _text(_metrics()) + (PODS / "metrics.yaml").read_text(),
        "storage.yaml": _text(_objects("30-local-path")),
        "ingress.yaml": _text(_objects("50-ingress")) + (PODS / "ingress.yaml").read_text(),
        "gateway-api.yaml": addons.optional("gateway-api"),
    }
