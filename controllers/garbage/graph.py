"""The graph of owner references. Each change returns the objects that a worker must look at. Pure.

An object names its owners, but the API cannot answer "what does this object own?". The graph adds that
direction. A node is one object, known by its UID: a new object of the same name inherits no dependents.

An owner that is referred to, but that no watch shows, has a *virtual* node. It may be deleted, or its watch
may just be late. So its dependents are checked against the API.

    event                    nodes                              to check
    the pod is added         ReplicaSet (virtual) <-- pod       the pod
    ReplicaSet is added      ReplicaSet           <-- pod
    ReplicaSet is deleted    ReplicaSet (virtual) <-- pod       the pod
    the pod is deleted       none

Invariants:

- A node is among the `dependents` of another exactly when it has a reference to that one's UID.
- A virtual node has at least one dependent, and no owners.

Upstream: `graph.go`, and `processGraphChanges` in `graph_builder.go`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import cast

from apimachinery import objects
from apimachinery.api import OwnerReference
from apimachinery.objects import Object
from kubeclient.resources import GVR

# The finalizers by which the API server hands a propagation policy to the collector.
FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"


@dataclass(frozen=True, slots=True)
class Identity:
    """Which object a node stands for."""

    resource: GVR | None  # None if no watch has shown the object, or its kind is no longer served
    api_version: str
    kind: str
    namespace: str
    name: str
    uid: str


@dataclass(slots=True)
class Node:
    """The part of an object's metadata that matters here, and its dependents."""

    identity: Identity
    owners: tuple[OwnerReference, ...] = ()
    dependents: dict[str, Node] = field(default_factory=dict)  # by UID
    virtual: bool = False
    terminating: bool = False
    finalizers: frozenset[str] = frozenset()

    @property
    def deleting_dependents(self) -> bool:
        """True during a foreground deletion. Before the deletion, the finalizer alone does nothing."""
        return self.terminating and FOREGROUND in self.finalizers

    @property
    def orphaning(self) -> bool:
        return self.terminating and ORPHAN in self.finalizers

    @property
    def blocking(self) -> list[Node]:
        """The dependents that a foreground deletion waits for. The others are deleted without a wait."""
        return [dependent for dependent in self.dependents.values() if dependent.blocks(self.identity.uid)]

    def blocks(self, owner_uid: str) -> bool:
        references = (reference for reference in self.owners if reference["uid"] == owner_uid)
        return any(reference.get("blockOwnerDeletion") for reference in references)


@dataclass(slots=True)
class Work:
    """The UIDs for the two queues. One too many only costs a look, but a missing one leaves garbage."""

    delete: set[str] = field(default_factory=set)  # possible garbage, and owners whose wait may be over
    orphan: set[str] = field(default_factory=set)  # owners whose dependents are to stay


class Graph:
    """All objects of the cluster, as far as the watches have shown them."""

    def __init__(self) -> None:
        self._nodes: dict[str, Node] = {}

    def __len__(self) -> int:
        return len(self._nodes)

    def node(self, uid: str) -> Node | None:
        return self._nodes.get(uid)

    def resource_if_deleted(self, uid: str) -> GVR | None:
        """The resource that an owner had, if it is known to be deleted."""
        node = self._nodes.get(uid)
        if node is None or not node.virtual:
            return None
        return node.identity.resource

    # -- one object ------------------------------------------------------------------------------------------

    def put(self, resource: GVR, obj: Object) -> Work:
        """Add or update an object."""
        uid = objects.uid(obj)
        identity = Identity(
            resource, resource.api_version, resource.kind, objects.namespace(obj), objects.name(obj), uid
        )
        if uid not in self._nodes:
            self._nodes[uid] = Node(identity)
        node = self._nodes[uid]  # if it was virtual, it has its dependents already
        was_deleting_dependents = node.deleting_dependents
        was_orphaning = node.orphaning

        node.identity = identity
        node.virtual = False
        node.terminating = objects.is_terminating(obj)
        node.finalizers = frozenset(objects.finalizers(obj))
        work = Work(delete=self._set_owners(node, references_of(obj)))

        if node.deleting_dependents and not was_deleting_dependents:
            work.delete.update(node.dependents)
            work.delete.add(uid)  # it may have nothing to wait for
        if node.orphaning and not was_orphaning:
            work.orphan.add(uid)
        return work

    def remove(self, uid: str) -> Work:
        """Remove a deleted object. Its dependents have lost an owner, and its owners may wait for it."""
        node = self._nodes.pop(uid, None)
        if node is None:
            return Work()
        work = Work(delete=set(node.dependents))
        node.dependents.pop(uid, None)  # nothing forbids an object to own itself
        for reference in node.owners:
            self._unlink(node, reference["uid"])
            if self._is_waiting(reference["uid"]):
                work.delete.add(reference["uid"])
        if node.dependents:
            self._nodes[uid] = Node(node.identity, dependents=node.dependents, virtual=True)
        return work

    # -- its references --------------------------------------------------------------------------------------

    def _set_owners(self, node: Node, references: tuple[OwnerReference, ...]) -> set[str]:
        """Replace the references of a node. Returns the UIDs to check."""
        to_check: set[str] = set()
        have_changed = references != node.owners
        old = _by_uid(node.owners)
        new = _by_uid(references)
        node.owners = references

        for owner_uid in old.keys() - new.keys():
            self._unlink(node, owner_uid)
        for reference in references:
            owner = self._link(node, reference)
            # The right UID is not enough. With a wrong name or namespace, the API will find no owner.
            is_wrong = have_changed and not _refers_to(reference, node, owner.identity)
            if owner.virtual or is_wrong:
                to_check.add(node.identity.uid)

        for owner_uid in old.keys() | new.keys():
            if old.get(owner_uid) != new.get(owner_uid) and self._is_waiting(owner_uid):
                to_check.add(owner_uid)  # this node may no longer block it
                to_check.add(node.identity.uid)  # or it has come late, and must go too
        return to_check

    def _link(self, dependent: Node, reference: OwnerReference) -> Node:
        """Add the dependent to its owner's node, and return that."""
        uid = reference["uid"]
        if uid not in self._nodes:
            namespace = dependent.identity.namespace
            identity = Identity(
                None, reference["apiVersion"], reference["kind"], namespace, reference["name"], uid
            )
            self._nodes[uid] = Node(identity, virtual=True)
        owner = self._nodes[uid]
        owner.dependents[dependent.identity.uid] = dependent
        return owner

    def _unlink(self, dependent: Node, owner_uid: str) -> None:
        owner = self._nodes.get(owner_uid)
        if owner is None:
            return
        owner.dependents.pop(dependent.identity.uid, None)
        if owner.virtual and not owner.dependents:
            del self._nodes[owner_uid]  # no event would ever remove it

    def _is_waiting(self, owner_uid: str) -> bool:
        owner = self._nodes.get(owner_uid)
        return owner is not None and owner.deleting_dependents

    # -- a whole kind ----------------------------------------------------------------------------------------

    def remove_kind(self, resource: GVR, *, deleted: bool) -> Work:
        """Remove all objects of a kind that is no longer served. Unless `deleted`, they may still exist."""
        work = Work()
        for node in self._nodes_of(resource):
            if node.virtual:
                continue
            if not deleted:
                node.identity = replace(node.identity, resource=None)  # as if it had never been seen
            work.delete |= self.remove(node.identity.uid).delete
        return work

    def finish_list(self, resource: GVR) -> Work:
        """All objects of a resource have just been put. Those that are missing were deleted unseen."""
        work = Work()
        for node in self._nodes_of(resource):
            if node.virtual:
                work.delete.update(node.dependents)
            elif node.identity.resource != resource:  # only the monitor of an earlier version has seen it
                work.delete |= self.remove(node.identity.uid).delete
        return work

    def _nodes_of(self, resource: GVR) -> list[Node]:
        """The nodes of the resource's kind, in any version."""
        same_kind = (node for node in self._nodes.values() if node.identity.kind == resource.kind)
        return [node for node in same_kind if _group_of(node.identity.api_version) == resource.group]


def references_of(obj: Object) -> tuple[OwnerReference, ...]:
    return cast("tuple[OwnerReference, ...]", tuple(objects.owner_references(obj)))


def _by_uid(references: Sequence[OwnerReference]) -> dict[str, OwnerReference]:
    return {reference["uid"]: reference for reference in references}


def _refers_to(reference: OwnerReference, dependent: Node, owner: Identity) -> bool:
    """True if the reference fits this owner. Any version will do, since each shows the same objects."""
    return (
        _group_of(reference["apiVersion"]) == _group_of(owner.api_version)
        and reference["kind"] == owner.kind
        and reference["name"] == owner.name
        and owner.namespace in ("", dependent.identity.namespace)
    )


def _group_of(api_version: str) -> str:
    group, _, _ = api_version.rpartition("/")
    return group
