"""The garbage collector's requests. They work on any kind, because they touch only `metadata`.

Each write names the UID and the resourceVersion that the decision has seen. If the object has changed since,
perhaps because a new owner has adopted it, the write ends in a conflict and the worker decides again.

Upstream: `operations.go` and `patch.go`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from apimachinery import errors, objects
from apimachinery.objects import Object
from controllers.discovery import is_not_served
from controllers.garbage.absent import Coordinates
from controllers.runtime import TryAgain, ignore_not_found
from kubeclient.resources import GVR
from kubeclient.rest import RestClient


class NotServed(TryAgain):
    """The API does not serve the resource in this version. So it cannot tell whether an object exists."""


class Item(NamedTuple):
    """An object that was just read from the API, and not from a cache."""

    resource: GVR
    obj: Object


async def read(client: RestClient, wanted: Coordinates) -> Item | None:
    """The object; None if it is deleted, also if another one has its name now. Raises NotServed."""
    resource, namespace, name, uid = wanted
    try:
        found = await client.get(resource, name, namespace or None)
    except errors.StatusError as error:
        if is_not_served(error):
            raise NotServed(f"{resource.qualified} is not served in {resource.version}") from error
        if errors.is_not_found(error):
            return None
        raise
    if objects.uid(found) != uid:
        return None
    return Item(resource, found)


async def delete(client: RestClient, item: Item, propagation_policy: str) -> None:
    options = {"preconditions": objects.preconditions(item.obj), "propagationPolicy": propagation_policy}
    namespace = objects.namespace(item.obj) or None
    await ignore_not_found(client.delete(item.resource, objects.name(item.obj), namespace, options=options))


async def remove_owners(client: RestClient, item: Item, uids: frozenset[str]) -> None:
    kept = [reference for reference in objects.owner_references(item.obj) if reference["uid"] not in uids]
    await _replace_list(client, item, "ownerReferences", kept)


async def unblock_owners(client: RestClient, item: Item) -> Item:
    """Let the object's owners go without waiting for it. Returns its new version."""
    references = [
        {**reference, "blockOwnerDeletion": False} for reference in objects.owner_references(item.obj)
    ]
    return await _replace_list(client, item, "ownerReferences", references)


async def remove_finalizer(client: RestClient, item: Item, finalizer: str) -> None:
    """If it was the last one of a terminating object, the API server removes the object."""
    kept = [other for other in objects.finalizers(item.obj) if other != finalizer]
    await _replace_list(client, item, "finalizers", kept)


async def _replace_list(client: RestClient, item: Item, field: str, entries: Sequence[object]) -> Item:
    # Custom resources know no strategic patch. A merge patch replaces a whole list, and null removes it.
    patch = {"metadata": {**objects.preconditions(item.obj), field: entries or None}}
    namespace = objects.namespace(item.obj) or None
    patched = await ignore_not_found(client.patch(item.resource, objects.name(item.obj), patch, namespace))
    return Item(item.resource, patched or item.obj)
