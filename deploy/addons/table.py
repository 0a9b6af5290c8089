"""The table of built-in add-ons. Each has a manifest in this folder and one entry here."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from deploy.plan.steps import CLUSTER_DNS, POD_NETWORK, REMOTE_ACCESS, WORKERS, Step


@dataclass(frozen=True)
class AddOn:
    """A built-in add-on. `name` is its file name without `.yaml`, and `step` is the step that applies it."""

    name: str
    step: Step
    has_pods: bool = False  # its pods use the cluster DNS image, which must be on the nodes first
    field: str = ""  # its key under `addons` in the topology; empty if the add-on is required
    local_only: bool = False  # not installed in clusters on machines


DNS = AddOn("20-cluster-dns", CLUSTER_DNS, has_pods=True, field="dns")
ADDONS: Mapping[str, AddOn] = {
    addon.name: addon
    for addon in (
        AddOn("10-apiserver-to-kubelet", REMOTE_ACCESS),
        AddOn("12-cloud-controller-manager", WORKERS, local_only=True),
        AddOn("15-network-policy", POD_NETWORK),
        DNS,
        AddOn("30-local-path", CLUSTER_DNS, has_pods=True, field="storage"),
        AddOn("30-metrics-server", CLUSTER_DNS, field="metrics"),
        AddOn("40-webui", CLUSTER_DNS, has_pods=True, field="webui"),
        AddOn("50-ingress", CLUSTER_DNS, has_pods=True, field="ingress"),
    )
}


def for_steps(steps: Collection[Step]) -> list[AddOn]:
    """Return the add-ons that these bring-up steps apply, in order."""
    return [addon for addon in ADDONS.values() if addon.step in steps]
