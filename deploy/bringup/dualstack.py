"""Gives the nodes of an existing cluster their range of IPv6.

The pod ranges of a Node cannot change, so Kubernetes' guide has the Node deleted and registered anew. Here
the new Node keeps the labels, annotations and taints of the old one. Its pods stay bound to its name. The
controller-manager gives a node that comes back its old IPv4 range again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from http import HTTPStatus

from apimachinery.objects import Object
from deploy.access.api import Api, APIError
from deploy.access.control import Control

NODES = "/api/v1/nodes"


def without_ranges(node: Object) -> Object:
    """What a new Node takes over from this one. Pure."""
    metadata = {
        key: node["metadata"][key] for key in ("name", "labels", "annotations") if key in node["metadata"]
    }
    spec = {key: value for key, value in node["spec"].items() if key not in ("podCIDR", "podCIDRs")}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec}


class NodeRenewal:
    """The steps for one node. After an error, the next call goes on where this one has stopped."""

    def __init__(self, api: Api, control: Control, name: str) -> None:
        self._api = api
        self._control = control
        self._path = f"{NODES}/{name}"
        self._old: Object | None = None

    def pod_ranges(self) -> list[str]:
        """The node's two ranges; none while it waits for them. Raises Unreachable, APIError, HostDown."""
        if self._old is None:
            node = self._api.get(self._path)
            ranges: list[str] = node.get("spec", {}).get("podCIDRs") or []
            if len(ranges) != 1:
                return ranges
            self._old = node
        self._replace(self._old)
        # The kubelet makes its CSINode and its mirror pods at its start. They were deleted with the old Node.
        self._control.stop("kubelet")
        self._control.call("start", unit="kubelet", fresh=False)
        self._old = None
        return []

    def _replace(self, old: Object) -> None:
        only_the_old = {"preconditions": {"uid": old["metadata"]["uid"]}}
        with _unless(HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
            self._api.request("DELETE", self._path, only_the_old)
        with _unless(HTTPStatus.CONFLICT):
            self._api.request("POST", NODES, without_ranges(old))
            return
        # The kubelet has registered the node first.
        self._api.request("PATCH", self._path, without_ranges(old), "application/merge-patch+json")


@contextlib.contextmanager
def _unless(*expected: HTTPStatus) -> Iterator[None]:
    """Pass on the errors of the block, unless they have one of these codes."""
    try:
        yield
    except APIError as error:
        if error.code not in expected:
            raise
