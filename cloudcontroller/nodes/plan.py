"""Computes the patches for a node from its instance, and selects silent nodes. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from cloudcontroller.cloud import Instance
from cloudcontroller.nodes.taints import NO_SCHEDULE, SHUT_DOWN, UNINITIALIZED, has_taint, without_taint

PROVIDED_IP = "alpha.kubernetes.io/provided-node-ip"
# Each value has two labels: the present name, and an old one for old selectors.
LABELS = {
    "instance_type": ("node.kubernetes.io/instance-type", "beta.kubernetes.io/instance-type"),
    "zone": ("topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone"),
    "region": ("topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region"),
}


def provider_id(node: Mapping[str, Any]) -> str:
    return str((node.get("spec") or {}).get("providerID") or "")


def initialisation(node: Mapping[str, Any], instance: Instance) -> Object:
    """The merge patch that initializes the node: its providerID, its labels, and its taints without ours."""
    spec: Object = {}
    if not provider_id(node):
        spec["providerID"] = instance.provider_id
    if has_taint(node, UNINITIALIZED):
        spec["taints"] = without_taint(node, UNINITIALIZED) or None
    labels = missing_labels(node, instance)
    patch: Object = {}
    if labels:
        patch["metadata"] = {"labels": labels}
    if spec:
        patch["spec"] = spec
    return patch


def missing_labels(node: Mapping[str, Any], instance: Instance) -> dict[str, str]:
    """The cloud's labels that are missing on the node or have another value."""
    wanted = {
        label: str(getattr(instance, fact))
        for fact, names in LABELS.items()
        for label in names
        if getattr(instance, fact)
    }
    have = o.labels(node)
    return {label: value for label, value in wanted.items() if have.get(label) != value}


class WrongAddress(ValueError):
    """The kubelet has an address (--node-ip) that its instance lacks."""


def addresses(node: Mapping[str, Any], instance: Instance) -> list[Object] | None:
    """`status.addresses` from the cloud, with that of `--node-ip` first; None when nothing changes.

    Raises WrongAddress.
    """
    made = [{"type": kind, "address": address} for kind, address in instance.addresses]
    provided = o.annotations_of(node).get(PROVIDED_IP, "").partition(",")[0]
    if provided:
        if provided not in {each["address"] for each in made}:
            raise WrongAddress(f"failed to get node address from cloud provider that matches ip: {provided}")
        made.sort(key=lambda each: each["address"] != provided)
    present = (node.get("status") or {}).get("addresses") or []
    return None if present == made else made


def is_silent(node: Mapping[str, Any]) -> bool:
    """True if the node does not report that it is ready: only then is its instance looked up."""
    ready = o.condition(node, "Ready")
    return ready is None or ready.get("status") != "True"


def with_shutdown_taint(node: Mapping[str, Any], now: float) -> list[Object] | None:
    """`spec.taints` with the taint for a switched-off instance; None if it is already there."""
    if has_taint(node, SHUT_DOWN):
        return None
    taint = {"key": SHUT_DOWN, "effect": NO_SCHEDULE, "timeAdded": o.format_time(now)}
    return [*(o.spec(node).get("taints") or ()), taint]
