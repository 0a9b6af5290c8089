"""Assigns an IPv6 pod CIDR to the nodes of an existing cluster when it switches to dual stack.

The pod CIDRs of a Node are immutable, so the Node is deleted and registered again, as the Kubernetes guide
describes. The new Node keeps the labels, annotations and taints of the old Node, and its pods stay bound to
its name. The controller-manager gives a returning node its old IPv4 range again.
"""

from __future__ import annotations

import json
from http import HTTPStatus
from pathlib import Path

from apimachinery import atomicfile
from apimachinery.objects import Object
from deploy.access.api import MERGE, Api, ignoring
from deploy.access.control import Control
from deploy.bringup.drain import NODES

OLD_NODE = "old-node.json"  # in the host's folder, while its Node is being replaced


def without_ranges(node: Object) -> Object:
    """Return a replacement for this Node with its name, labels, annotations and spec, but no pod CIDRs."""
    metadata = {
        key: node["metadata"][key] for key in ("name", "labels", "annotations") if key in node["metadata"]
    }
    spec = {key: value for key, value in node["spec"].items() if key not in ("podCIDR", "podCIDRs")}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec}


def pod_ranges(api: Api, control: Control, host_folder: Path) -> list[str]:
    """Return the node's two pod CIDRs, or an empty list while they are not assigned yet.

    A Node with only one CIDR is recreated. After an error or a kill, the next call resumes from the saved
    copy of the old Node. Raises Unreachable, APIError, HostDown or OSError.
    """
    path, copy = f"{NODES}/{control.host}", host_folder / OLD_NODE
    if not copy.exists():
        node = api.get(path)
        ranges: list[str] = node.get("spec", {}).get("podCIDRs") or []
        if len(ranges) != 1:
            return ranges
        atomicfile.write(copy, json.dumps(node).encode())
    _replace(api, path, json.loads(copy.read_bytes()))
    # The kubelet creates its CSINode and its mirror pods at startup, and they were deleted with the old Node.
    control.stop("kubelet")
    control.call("start", unit="kubelet", fresh=False)
    copy.unlink()
    return []


def _replace(api: Api, path: str, old: Object) -> None:
    only_the_old = {"preconditions": {"uid": old["metadata"]["uid"]}}
    with ignoring(HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
        api.request("DELETE", path, only_the_old)
    with ignoring(HTTPStatus.CONFLICT):
        api.request("POST", NODES, without_ranges(old))
        return
    # The kubelet registered the node before we could.
    api.request("PATCH", path, without_ranges(old), MERGE)
