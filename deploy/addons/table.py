"""The add-ons of every cluster. Each is a manifest in this folder and one row here. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from deploy.plan.steps import CLUSTER_DNS, POD_NETWORK, REMOTE_ACCESS, WORKERS, Step


@dataclass(frozen=True)
class AddOn:
    """One add-on. `name` is that of its file without `.yaml`. `step` of the bring-up applies it."""

    name: str
    step: Step
    has_pods: bool = False  # they run the image of cluster DNS, which the nodes must have first
    field: str = ""  # of `addons` in the topology, if a cluster also comes up without it
    local_only: bool = False  # machines do not get it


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


def of_steps(steps: Collection[Step]) -> list[AddOn]:
    """The add-ons that these steps apply, in their order."""
    return [addon for addon in ADDONS.values() if addon.step in steps]
