"""The Node as the owner of its Lease and its CSINode. Pure."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import AnyObject


def with_present_owner[ObjectT: AnyObject](dependent: ObjectT, node: AnyObject) -> ObjectT | None:
    """A copy that belongs to `node`, if the object belongs to an earlier Node of that name. Otherwise None.

    The garbage collector would delete the object, because its owner is gone.
    """
    before = dependent["metadata"].get("ownerReferences") or []
    owners = []
    for owner in before:
        is_node = (owner["kind"], owner["name"]) == ("Node", o.name(node))
        owners.append({**owner, "uid": o.uid(node)} if is_node else owner)
    if owners == before:
        return None
    return o.with_metadata(dependent, ownerReferences=owners)
