"""ControllerRevisions: the template history of DaemonSets and StatefulSets, as `kubectl rollout` reads it."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

from apimachinery import errors, selectors
from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.claims import Claimer
from controllers.hashing import template_hash
from controllers.runtime import claimable, ignore_not_found
from kubeclient.informer import Informer
from kubeclient.manager.written import Written
from kubeclient.resources import CONTROLLERREVISIONS, GVR, STATEFULSETS
from kubeclient.rest import RestClient

HASH_LABEL = "controller-revision-hash"  # on all pods, and on the revisions of DaemonSets
STATEFULSET_HASH_LABEL = "controller.kubernetes.io/hash"


@dataclass(frozen=True, slots=True)
class History:
    """The changes after which exactly one revision, the newest, holds the owner's current template."""

    current: Object | None  # holds the current template; None: it has to be created
    raise_to: int | None  # new revision number for `current`; None if its number is right
    number: int  # the final revision number of the current template
    surplus: tuple[Object, ...]  # beyond the history limit and used by no pod, oldest first


def patch_of(owner: Object) -> Object:
    """The content of a revision: a strategic merge patch that restores this template.

    Its keys are sorted, as Go writes a map: clients find the current revision by comparing bytes.
    """
    return {"spec": {"template": _sorted({**o.spec(owner)["template"], "$patch": "replace"})}}


def _sorted(value: Any) -> Any:
    """The value with the keys of every map in alphabetical order."""
    if isinstance(value, dict):
        return {key: _sorted(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [_sorted(item) for item in value]
    return value


def compute_history(owner: Object, gvr: GVR, revisions: Sequence[Object], in_use: Collection[str]) -> History:
    """Compare the owner's revisions, in any order, with its template.

    Revisions whose names are `in_use` stay. They count towards a DaemonSet's limit, but not a StatefulSet's.
    """
    ordered = sorted(revisions, key=lambda r: (int(r.get("revision", 0)), o.created_at(r), o.name(r)))
    data = patch_of(owner)
    current = next((r for r in reversed(ordered) if r.get("data") == data), None)
    highest = max((int(r.get("revision", 0)) for r in ordered if r is not current), default=0)
    number = int(current["revision"]) if current and int(current["revision"]) > highest else highest + 1
    limit = int(o.spec(owner).get("revisionHistoryLimit", 10))
    old = [r for r in ordered if r is not current]
    free = [r for r in old if o.name(r) not in in_use]
    surplus = free[: max(len(free if gvr == STATEFULSETS else old) - limit, 0)]
    raise_to = number if current is not None and int(current["revision"]) != number else None
    return History(current, raise_to, number, tuple(surplus))


def hash_of(revision: Object) -> str:
    """The value of the `controller-revision-hash` label on a DaemonSet's pods of this revision."""
    return str(o.labels(revision).get(HASH_LABEL, ""))


def build_revision(owner: Object, gvr: GVR, number: int) -> Object:
    """A new ControllerRevision of the owner's template.

    Its name depends only on the owner's name, the template and the collision count.
    """
    data = patch_of(owner)
    code = template_hash(data, o.status(owner).get("collisionCount"))
    label = STATEFULSET_HASH_LABEL if gvr == STATEFULSETS else HASH_LABEL
    return {
        "apiVersion": "apps/v1",
        "kind": "ControllerRevision",
        "metadata": {
            "name": f"{o.name(owner)}-{code}",
            "namespace": o.namespace(owner),
            "labels": {**o.labels(o.spec(owner)["template"]), label: code},
            "annotations": dict(o.annotations_of(owner)),
            "ownerReferences": [o.owner_reference(owner, gvr.api_version, gvr.kind)],
        },
        "data": data,
        "revision": number,
    }


class NameCollision(Exception):
    """Another revision has this name but other data: the owner's collisionCount has to grow."""


async def claim(client: RestClient, informer: Informer, owner: Object, gvr: GVR) -> list[Object]:
    """The owner's revisions. It adopts those that a predecessor has orphaned."""
    selector = selectors.label_selector_from(o.spec(owner).get("selector"))
    return await Claimer(client, gvr, CONTROLLERREVISIONS).claim(
        owner, lambda revision: selector.matches(o.labels(revision)), claimable(informer, owner)
    )


async def ensure_current(client: RestClient, owner: Object, gvr: GVR, history: History) -> Object:
    """Create or renumber the current revision; idempotent. Raises NameCollision.

    Nothing is stored for a terminating owner: it would wait for that revision's deletion, again and again.
    """
    if o.is_terminating(owner):
        return history.current or build_revision(owner, gvr, history.number)
    if history.current is not None:
        if history.raise_to is None:
            return history.current
        return await client.update(CONTROLLERREVISIONS, {**history.current, "revision": history.raise_to})
    body = build_revision(owner, gvr, history.number)
    try:
        return await client.create(CONTROLLERREVISIONS, body, o.namespace(owner))
    except errors.StatusError as error:
        if not errors.is_already_exists(error):
            raise
    found = await client.get(CONTROLLERREVISIONS, o.name(body), o.namespace(owner))
    if found.get("data") == body["data"]:  # whoever owns it: another hash would restart all pods
        return found
    raise NameCollision(o.name(body))


async def drop_surplus(client: RestClient, owner: Object, history: History, written: Written) -> None:
    """The next sync has to wait for `written`, or it would count these again and delete too many."""
    for revision in history.surplus:
        options = {"preconditions": {"uid": o.uid(revision)}}
        request = client.delete(CONTROLLERREVISIONS, o.name(revision), o.namespace(revision), options=options)
        await ignore_not_found(request)
        written.deleted(o.key(owner), revision)
