"""The graph of the Node authorizer: from an object to the nodes that may read it.

Edges lead from a Secret to a PersistentVolume's claim, and from a claim or a Secret to a pod's node. They are
updated from the watch cache when a node makes a request.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection

from apimachinery import objects as o
from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.objects import Object
from apiserver.auth import references
from apiserver.auth.references import Ref
from apiserver.storage.watchcache import Entry, Follower, ResourceCache

Edges = tuple[frozenset[Ref], Ref]
"""The edges that one stored object adds: their sources and their common target."""


def _node(name: str) -> Ref:
    return "nodes", "", name


def _pod_edges(pod: Object) -> Edges | None:
    """A mirror pod gives its node access to nothing but itself, because the node has written it."""
    if not (node := o.spec(pod).get("nodeName")):
        return None
    named = () if MIRROR in (pod["metadata"].get("annotations") or {}) else references.of_pod(pod)
    return frozenset([("pods", o.namespace(pod), o.name(pod)), *named]), _node(node)


def _volume_edges(volume: Object) -> Edges | None:
    if not (claim := o.spec(volume).get("claimRef")):
        return None
    sources = frozenset([("persistentvolumes", "", o.name(volume)), *references.of_volume(volume)])
    return sources, ("persistentvolumeclaims", claim.get("namespace", ""), claim.get("name", ""))


class _Index:
    """The edges of all objects of one resource."""

    def __init__(self, cache: ResourceCache, edges_of: Callable[[Object], Edges | None]) -> None:
        self._follower, self._edges_of = Follower(cache), edges_of
        self._edges: dict[str, Edges] = {}
        self._targets: dict[Ref, Counter[Ref]] = {}

    def targets(self, source: Ref) -> Collection[Ref]:
        if self._follower.is_behind:
            self._catch_up()
        return self._targets.get(source, ())

    def _catch_up(self) -> None:
        events = self._follower.take_new_events()
        if events is None:
            self._edges, self._targets = {}, {}
            for entry in self._follower.cache.scan():
                self._put(entry)
        for event in events or ():
            if event.entry is not None:
                self._put(event.entry)
            elif event.previous is not None:
                self._drop(event.previous.key)

    def _put(self, entry: Entry) -> None:
        edges = self._edges_of(entry.decoded())
        if edges == self._edges.get(entry.key):
            return
        self._drop(entry.key)
        if edges is not None:
            sources, target = self._edges[entry.key] = edges
            for source in sources:
                self._targets.setdefault(source, Counter())[target] += 1

    def _drop(self, key: str) -> None:
        if key not in self._edges:
            return
        sources, target = self._edges.pop(key)
        for source in sources:
            counts = self._targets[source]
            counts[target] -= 1
            if not counts[target]:
                del counts[target]
            if not counts:
                del self._targets[source]


class Graph:
    """`cache_of` returns the watch cache of a group and resource."""

    def __init__(self, cache_of: Callable[[str, str], ResourceCache]) -> None:
        self._pods = _Index(cache_of("", "pods"), _pod_edges)
        self._volumes = _Index(cache_of("", "persistentvolumes"), _volume_edges)
        self._with_node_name = {
            "volumeattachments": cache_of("storage.k8s.io", "volumeattachments"),
            "resourceslices": cache_of("resource.k8s.io", "resourceslices"),
            "podcertificaterequests": cache_of("certificates.k8s.io", "podcertificaterequests"),
        }

    def has_path(self, source: Ref, node: str) -> bool:
        resource, namespace, name = source
        if resource in self._with_node_name:
            entry = self._with_node_name[resource].get(f"{namespace}/{name}" if namespace else name)
            return entry is not None and o.spec(entry.decoded()).get("nodeName") == node
        return _node(node) in self._pods.targets(source) or any(
            _node(node) in self._pods.targets(claim) for claim in self._volumes.targets(source)
        )
