"""Gives nodes the labels that the topology asks for.

The administrator sets them, because a kubelet may not give its own node a role. Server-side apply removes a
label that has left the topology, and leaves alone those that the user has added.
"""

from __future__ import annotations

from deploy.access.api import Api
from deploy.addons.apply import apply_if_different
from deploy.hosts import staticpods
from deploy.plan.configs import CONTROL_PLANE_TAINT
from deploy.topology import Host

FIELD_MANAGER = "hardway-topology"


def wanted(host: Host) -> dict[str, str]:
    """Return the labels of a host's node, apart from those that its kubelet sets."""
    if host.role != "controller":
        return dict(host.labels)
    of_the_role = {CONTROL_PLANE_TAINT["key"]: ""} if host.is_also_worker else staticpods.NODE_LABELS
    return {**of_the_role, **host.labels}


def apply(api: Api, host: Host) -> None:
    """Set the labels of a host's node, which must exist. Raises Unreachable or APIError."""
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": host.name, "labels": wanted(host)}}
    apply_if_different(api, f"/api/v1/nodes/{host.name}", node, FIELD_MANAGER)
