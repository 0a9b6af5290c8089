"""ControllerRevisions: the template history of DaemonSets and StatefulSets, as `kubectl rollout` reads it."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any, cast

from apimachinery import objects
from apimachinery.api import ControllerRevision, OwnerReference, PodTemplateSpec
from apimachinery.kinds.pod.defaults import default_template
from apimachinery.objects import AnyObject, Object
from apimachinery.schema import responses
from apimachinery.schema.units import POD_TEMPLATE
from controllers.hashing import template_hash
from controllers.runtime import ignore_not_found
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.manager.written import Written
from kubeclient.resources import CONTROLLERREVISIONS, GVR, STATEFULSETS
from kubeclient.rest import RestClient

HASH_LABEL = "controller-revision-hash"  # on all pods, and on the revisions of DaemonSets
STATEFULSET_HASH_LABEL = "controller.kubernetes.io/hash"


@dataclass(frozen=True, slots=True)
class History:
    """The changes after which exactly one revision, the newest, holds the owner's current template."""

    current: ControllerRevision | None  # holds the current template; None: it has to be created
    raise_to: int | None  # new revision number for `current`; None if its number is right
    number: int  # the final revision number of the current template
    surplus: tuple[ControllerRevision, ...]  # beyond the history limit and used by no pod, oldest first


def patch_of(owner: AnyObject) -> Object:
    """The content of a revision: a strategic merge patch that restores this template.

    Its keys are sorted, as Go writes a map: clients find the current revision by comparing bytes.
    """
    return {"spec": {"template": _sorted({**objects.spec(owner)["template"], "$patch": "replace"})}}


def _sorted(value: Any) -> Any:
    """The value with the keys of every map in alphabetical order."""
    if isinstance(value, dict):
        return {key: _sorted(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [_sorted(item) for item in value]
    return value


def compute_history(
    owner: AnyObject, gvr: GVR, revisions: Sequence[ControllerRevision], in_use: Collection[str]
) -> History:
    """Compare the owner's revisions, in any order, with its template.

    Revisions whose names are `in_use` stay. They count towards a DaemonSet's limit, but not a StatefulSet's.
    """
    ordered = sorted(revisions, key=_revision_order)
    data = patch_of(owner)
    matching = [revision for revision in ordered if revision.get("data") == data]
    current = matching[-1] if matching else None
    if current is None and ordered and _has_same_meaning(ordered[-1], data):
        current = ordered[-1]
    old = [revision for revision in ordered if revision is not current]

    unused = [revision for revision in old if objects.name(revision) not in in_use]
    counted = unused if gvr == STATEFULSETS else old
    limit = objects.spec(owner).get("revisionHistoryLimit", 10)
    excess = max(len(counted) - limit, 0)
    surplus = tuple(unused[:excess])

    next_number = max((revision.get("revision", 0) for revision in old), default=0) + 1
    if current is None:
        return History(None, raise_to=None, number=next_number, surplus=surplus)
    if current["revision"] < next_number:
        # This is a rollback: an earlier template becomes the newest again.
        return History(current, raise_to=next_number, number=next_number, surplus=surplus)
    return History(current, raise_to=None, number=current["revision"], surplus=surplus)


def _has_same_meaning(revision: ControllerRevision, data: Object) -> bool:
    """True if a revision differs from `data` only in nulls and defaults.

    An older version may have written it so, and an upgrade must not restart the pods.
    Upstream: `setMatchesLatestExistingRevision`.
    """
    stored = _without_nulls(revision.get("data"))
    try:
        responses.decode_parsed(stored, {"spec": {"template": POD_TEMPLATE}})
    except responses.Malformed:  # the API takes any JSON as data
        return False
    old = objects.dig(stored or {}, "spec", "template") or {}
    new = _without_nulls(data["spec"]["template"])
    for template in (old, new):
        default_template(cast("PodTemplateSpec", template))
    return bool(old == new)


def _without_nulls(value: Any) -> Any:
    """A deep copy without null fields and items."""
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    if isinstance(value, list):
        return [_without_nulls(item) for item in value if item is not None]
    return value


def _revision_order(revision: ControllerRevision) -> tuple[int, float, str]:
    return revision.get("revision", 0), objects.created_at(revision), objects.name(revision)


def hash_of(revision: AnyObject) -> str:
    """The value of the `controller-revision-hash` label on a DaemonSet's pods of this revision."""
    return str(objects.labels(revision).get(HASH_LABEL, ""))


def build_revision(owner: AnyObject, gvr: GVR, number: int) -> ControllerRevision:
    """A new ControllerRevision of the owner's template.

    Its name depends only on the owner's name, the template and the collision count.
    """
    data = patch_of(owner)
    code = template_hash(data, objects.status(owner).get("collisionCount"))
    label = STATEFULSET_HASH_LABEL if gvr == STATEFULSETS else HASH_LABEL
    reference = cast("OwnerReference", objects.owner_reference(owner, gvr.api_version, gvr.kind))
    return {
        "apiVersion": "apps/v1",
        "kind": "ControllerRevision",
        "metadata": {
            "name": f"{objects.name(owner)}-{code}",
            "namespace": objects.namespace(owner),
            "labels": {**objects.labels(objects.spec(owner)["template"]), label: code},
            "annotations": dict(objects.annotations_of(owner)),
            "ownerReferences": [reference],
        },
        "data": data,
        "revision": number,
    }


class NameCollision(Exception):
    """Another revision has this name but other data: the owner's collisionCount has to grow."""


async def ensure_current(
    client: RestClient, owner: AnyObject, gvr: GVR, history: History
) -> ControllerRevision:
    """Create or renumber the current revision; idempotent. Raises NameCollision.

    Nothing is stored for a terminating owner: it would wait for that revision's deletion, again and again.
    """
    if objects.is_terminating(owner):
        return history.current or build_revision(owner, gvr, history.number)
    if history.current is not None:
        if history.raise_to is None:
            return history.current
        return await client.update(CONTROLLERREVISIONS, {**history.current, "revision": history.raise_to})
    body = build_revision(owner, gvr, history.number)
    if created := await ignore_already_exists(client.create(CONTROLLERREVISIONS, body)):
        return created
    found = await client.get(CONTROLLERREVISIONS, objects.name(body), objects.namespace(owner))
    if found.get("data") == body["data"]:  # whoever owns it: another hash would restart all pods
        return found
    raise NameCollision(objects.name(body))


async def drop_surplus(client: RestClient, owner: AnyObject, history: History, written: Written) -> None:
    """The next sync has to wait for `written`, or it would count these again and delete too many."""
    for revision in history.surplus:
        await ignore_not_found(client.delete_object(CONTROLLERREVISIONS, revision))
        written.deleted(objects.key(owner), revision)
