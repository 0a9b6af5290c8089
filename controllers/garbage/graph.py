"""The graph of owner references, and the objects to check after a change. Pure.

A node is one object, identified by its UID. An owner that is referred to but was never seen is a *virtual*
node: its dependents are checked against the API.

Invariants: `a in graph.dependents(b)` exactly when a's owner references contain b's UID; a virtual node has
at least one dependent.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from apimachinery import objects as o
from apimachinery.objects import Object
from kubeclient.resources import GVR

FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"


@dataclass(frozen=True, slots=True)
class Identity:
    """The API path of an object, and its UID.

    `resource` is None for a virtual node, whose resource is not known.
    """

    resource: GVR | None
    api_version: str
    kind: str
    namespace: str
    name: str
    uid: str

    def __str__(self) -> str:
        where = f"{self.namespace}/{self.name}" if self.namespace else self.name
        return f"{self.api_version}/{self.kind} {where} ({self.uid})"


@dataclass(slots=True)
class Node:
    identity: Identity
    owners: tuple[Object, ...] = ()
    dependents: dict[str, Node] = field(default_factory=dict)
    virtual: bool = False
    terminating: bool = False
    finalizers: frozenset[str] = frozenset()

    @property
    def deleting_dependents(self) -> bool:
        """True if a foreground deletion is in progress."""
        return self.terminating and FOREGROUND in self.finalizers

    @property
    def orphaning(self) -> bool:
        return self.terminating and ORPHAN in self.finalizers

    @property
    def blocking(self) -> list[Node]:
        """Dependents that must be deleted before a foreground deletion of this node can finish."""
        return [d for d in self.dependents.values() if d.blocks(self.identity.uid)]

    def blocks(self, owner_uid: str) -> bool:
        return any(r["uid"] == owner_uid and r.get("blockOwnerDeletion") for r in self.owners)


@dataclass(frozen=True, slots=True)
class Work:
    """UIDs to check: objects that may have to be deleted, and owners whose dependents are to be orphaned."""

    delete: frozenset[str] = frozenset()
    orphan: frozenset[str] = frozenset()


class Graph:
    """All objects and their references. Every change returns the objects to check."""

    def __init__(self) -> None:
        self._nodes: dict[str, Node] = {}

    def __len__(self) -> int:
        return len(self._nodes)

    def node(self, uid: str) -> Node | None:
        return self._nodes.get(uid)

    def put(self, resource: GVR, obj: Object) -> Work:
        """Add or update an object."""
        identity = Identity(
            resource, resource.api_version, resource.kind, o.namespace(obj), o.name(obj), o.uid(obj)
        )
        node = self._nodes.get(identity.uid)
        if node is None:
            node = self._nodes[identity.uid] = Node(identity)
        else:
            node.identity, node.virtual = identity, False
        was_deleting, was_orphaning = node.deleting_dependents, node.orphaning
        before = node.owners
        node.owners = tuple(o.owner_references(obj))
        node.terminating, node.finalizers = o.is_terminating(obj), frozenset(o.finalizers(obj))
        check = self._relink(node, before)
        if before != node.owners:
            check |= self._misplaced(node)
        if node.deleting_dependents and not was_deleting:
            check |= {identity.uid, *node.dependents}
        orphan = {identity.uid} if node.orphaning and not was_orphaning else set()
        return Work(frozenset(check), frozenset(orphan))

    def remove(self, uid: str) -> Work:
        """Remove a deleted object.

        Its dependents have lost an owner, and its owners may be waiting for it.
        """
        node = self._nodes.pop(uid, None)
        if node is None:
            return Work()
        check = set(node.dependents)
        for reference in node.owners:
            owner = self._nodes.get(reference["uid"])
            if owner is not None:
                owner.dependents.pop(uid, None)
                self._drop_if_unused(owner)
                if owner.deleting_dependents:
                    check.add(owner.identity.uid)
        if node.dependents:
            # Dependents still refer to it. A virtual node keeps the invariants until they are checked.
            virtual = self._nodes[uid] = Node(node.identity, virtual=True)
            virtual.dependents = node.dependents
        return Work(frozenset(check))

    def remove_kind(self, resource: GVR, *, deleted: bool) -> Work:
        """Remove all objects of a kind that is no longer served. Unless `deleted`, they may still exist."""
        check: set[str] = set()
        for node in self._nodes_of(resource):
            if node.virtual:
                continue
            if not deleted:
                node.identity = replace(node.identity, resource=None)
            check |= self.remove(node.identity.uid).delete
        return Work(frozenset(check))

    def finish_list(self, resource: GVR) -> Work:
        """All objects of a resource have just been put. Those that are missing were deleted unseen."""
        check: set[str] = set()
        for node in self._nodes_of(resource):
            if node.virtual:
                check.update(node.dependents)
            elif node.identity.resource != resource:  # only the monitor of an earlier version has seen it
                check |= self.remove(node.identity.uid).delete
        return Work(frozenset(check))

    def _nodes_of(self, resource: GVR) -> list[Node]:
        """The nodes of the resource's kind, in any version."""
        same_kind = (node for node in self._nodes.values() if node.identity.kind == resource.kind)
        return [node for node in same_kind if node.identity.api_version.rpartition("/")[0] == resource.group]

    def _relink(self, node: Node, before: Sequence[Object]) -> set[str]:
        """Update the links between a node and its owners.

        Returns the UIDs to check: nodes with an unknown owner, and owners that may no longer be blocked.
        """
        check: set[str] = set()
        uid = node.identity.uid
        old, new = ({reference["uid"]: reference for reference in side} for side in (before, node.owners))
        for gone in old.keys() - new.keys():
            owner = self._nodes.get(gone)
            if owner is not None:
                owner.dependents.pop(uid, None)
                self._drop_if_unused(owner)
        for owner_uid, reference in new.items():
            owner = self._nodes.get(owner_uid)
            if owner is None:
                owner = self._nodes[owner_uid] = Node(_virtual(reference, node), virtual=True)
            owner.dependents[uid] = node
            if owner.virtual:
                check.add(uid)  # checking the dependent reads its owner from the API
        changed = {u for u in old.keys() | new.keys() if old.get(u) != new.get(u)}
        for owner_uid in changed:
            owner = self._nodes.get(owner_uid)
            if owner is not None and owner.deleting_dependents:
                check |= {owner_uid, uid}
        return check

    def _misplaced(self, node: Node) -> set[str]:
        """The node's UID if a reference disagrees with its owner's kind, name or namespace; else empty."""
        for reference in node.owners:
            owner = self._nodes.get(reference["uid"])
            if owner is not None and not owner.virtual and not refers_to(reference, node, owner.identity):
                return {node.identity.uid}
        return set()

    def _drop_if_unused(self, node: Node) -> None:
        if node.virtual and not node.dependents:
            self._nodes.pop(node.identity.uid, None)


def refers_to(reference: Object, dependent: Node, owner: Identity) -> bool:
    """True if the reference fits this owner. The API groups must be equal, the versions need not."""
    groups = [version.rpartition("/")[0] for version in (reference["apiVersion"], owner.api_version)]
    same = groups[0] == groups[1] and reference["kind"] == owner.kind and reference["name"] == owner.name
    return same and owner.namespace in ("", dependent.identity.namespace)


def _virtual(reference: Object, dependent: Node) -> Identity:
    return Identity(
        None,
        reference["apiVersion"],
        reference["kind"],
        dependent.identity.namespace,
        reference["name"],
        reference["uid"],
    )


# -- deciding on one object-----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Decision:
    """The decision about an object that has owners.

    `delete` is the propagation policy for its deletion, or "" to keep it. `drop` are UIDs of absent owners
    whose references are to be removed. With `unblock`, blockOwnerDeletion is cleared first.
    """

    delete: str = ""
    drop: frozenset[str] = frozenset()
    unblock: bool = False


def decide(node: Node, solid: Iterable[str], dangling: Iterable[str], waiting: Iterable[str]) -> Decision:
    """Decide by the state of the owners.

    They are present (`solid`), absent (`dangling`), or in foreground deletion (`waiting`). One present owner
    is enough to keep an object. Without one, it is deleted. If an owner in foreground deletion waits for it
    and it has dependents of its own, it is deleted in the foreground too. Otherwise its own finalizers select
    the propagation policy.
    """
    alive, absent, holding = set(solid), set(dangling), set(waiting)
    if alive:
        return Decision(drop=frozenset(absent | holding))
    if holding and node.dependents:
        circular = any(dependent.deleting_dependents for dependent in node.dependents.values())
        return Decision(delete="Foreground", unblock=circular)
    if not holding and not absent:
        return Decision()
    if ORPHAN in node.finalizers:
        return Decision(delete="Orphan")
    if FOREGROUND in node.finalizers:
        return Decision(delete="Foreground")
    return Decision(delete="Background")
