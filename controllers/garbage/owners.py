"""Finds out whether the owner in a reference exists.

The graph cannot say that. Each resource has its own watch, so a new pod may appear there before its
ReplicaSet. Only the API's word counts: a 404 for this very object, or the event of its deletion. In any doubt
the lookup raises TryAgain, and the dependent stays.

Upstream: `isDangling` and `classifyReferences` in `garbagecollector.go`.
"""

from __future__ import annotations

from apimachinery.api import OwnerReference
from apimachinery.objects import Object
from controllers.garbage import operations
from controllers.garbage.absent import Coordinates
from controllers.garbage.decision import OwnerState, state_of
from controllers.garbage.graph import Graph, Identity
from controllers.garbage.monitors import Monitors
from controllers.runtime import TryAgain
from kubeclient.manager.loops import Recorder
from kubeclient.resources import GVR
from kubeclient.rest import RestClient


class OwnerLookup:
    def __init__(self, client: RestClient, graph: Graph, monitors: Monitors, recorder: Recorder) -> None:
        self._client = client
        self._graph = graph
        self._monitors = monitors
        self._recorder = recorder

    async def classify(self, dependent: Identity, reference: OwnerReference) -> OwnerState:
        """The state of one owner of `dependent`. Raises TryAgain if the API cannot tell."""
        resource = self._resource_of(reference)
        # A reference has no namespace. The owner is in that of its dependent, or it is cluster-scoped.
        namespace = dependent.namespace if resource.namespaced else ""
        if resource.namespaced and not namespace:
            self._warn_of_namespace(dependent, reference)
            raise TryAgain("a cluster-scoped object cannot have a namespaced owner")

        owner = await self._read(Coordinates(resource, namespace, reference["name"], reference["uid"]))
        if owner is None and self._is_in_other_namespace(reference["uid"], namespace):
            # It counts as gone all the same. The event tells the user why the dependent disappears.
            self._warn_of_namespace(dependent, reference)
        return state_of(owner)

    def _resource_of(self, reference: OwnerReference) -> GVR:
        """A reference names a kind, but a request needs the resource."""
        resource = self._monitors.surface.by_kind(reference["apiVersion"], reference["kind"])
        if resource is None:
            resource = self._graph.resource_if_deleted(reference["uid"])  # its CRD may have gone with it
        if resource is None:
            # Its CRD may be too new for discovery, or not installed yet.
            raise TryAgain(f"owner kind {reference['apiVersion']}/{reference['kind']} is unknown")
        return resource

    async def _read(self, owner: Coordinates) -> Object | None:
        if owner in self._monitors.absent:
            return None
        try:
            item = await operations.read(self._client, owner)
        except operations.NotServed:
            if self._graph.resource_if_deleted(owner.uid) is None:
                raise
            item = None
        if item is None:
            self._monitors.absent.add(owner)
            return None
        return item.obj

    def _is_in_other_namespace(self, uid: str, namespace: str) -> bool:
        node = self._graph.node(uid)
        return node is not None and not node.virtual and node.identity.namespace not in ("", namespace)

    def _warn_of_namespace(self, dependent: Identity, reference: OwnerReference) -> None:
        namespace = dependent.namespace
        involved = {
            "apiVersion": dependent.api_version,
            "kind": dependent.kind,
            "metadata": {"name": dependent.name, "namespace": namespace, "uid": dependent.uid},
        }
        kind = f"{reference['apiVersion']}/{reference['kind']}"
        owner = f"{kind}, namespace: {namespace}, name: {reference['name']}, uid: {reference['uid']}"
        message = f'ownerRef [{owner}] does not exist in namespace "{namespace}"'
        self._recorder.event(involved, "Warning", "OwnerRefInvalidNamespace", message)
