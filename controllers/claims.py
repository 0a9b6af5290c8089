"""Decides which objects belong to an owner, such as the pods of a ReplicaSet.

Selectors can overlap, so a match alone cannot decide: two ReplicaSets would fight over one pod. An object
belongs to the one owner that its `ownerReferences` mark as controller. Each sync brings that reference into
line with the selector:

    the object's controller    it matches    it does not
    this owner                 keep          release
    none (an orphan)           adopt         -
    another owner              -             -

Invariants:

- An object has at most one controller. If two owners adopt it at once, the API server refuses the second.
- A terminating owner neither adopts nor releases. Its dependents are left to the garbage collector.

Upstream: `pkg/controller/controller_ref_manager.go`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from apimachinery import errors, objects
from apimachinery.objects import AnyObject, Object
from apimachinery.selectors import LabelSelector, label_selector_from
from componentbase.log import V2, kobj
from controllers.runtime import Controller, claimable, ignore_not_found, in_namespace
from kubeclient.informer import Informer
from kubeclient.resources import GVR
from kubeclient.rest import STRATEGIC, RestClient

log = logging.getLogger(__name__)

type Predicate[ObjectT] = Callable[[ObjectT], bool]


@dataclass(frozen=True, slots=True)
class Claims[ObjectT: AnyObject = Object]:
    """The candidates, sorted by what to do with them."""

    keep: tuple[ObjectT, ...] = ()
    adopt: tuple[ObjectT, ...] = ()
    release: tuple[ObjectT, ...] = ()


def _always_eligible(_: AnyObject) -> bool:
    return True


def selector_of(owner: AnyObject) -> LabelSelector:
    return label_selector_from(objects.spec(owner).get("selector"))


def enqueue_adopters(
    controller: Controller, owners: Informer[Any], selector: Callable[[Any], LabelSelector] = selector_of
) -> Callable[[AnyObject], None]:
    """Return a handler that enqueues every owner that selects an orphan. The first one to sync adopts it."""

    def handle(orphan: AnyObject) -> None:
        if objects.is_terminating(orphan):
            return
        for owner in in_namespace(owners, objects.namespace(orphan)):
            if selector(owner).matches(objects.labels(orphan)):
                controller.enqueue(owner)

    return handle


def compute_claims[ObjectT: AnyObject](
    owner: AnyObject,
    owner_kind: str,
    matches: Predicate[ObjectT],
    candidates: Iterable[ObjectT],
    eligible: Predicate[ObjectT] = _always_eligible,
) -> Claims[ObjectT]:
    """Sort objects of the owner's namespace by the table above (`ClaimObject`).

    Only `eligible` objects change their owner. A ReplicaSet, for example, has no use for a finished pod.
    """
    keep: list[ObjectT] = []
    adopt: list[ObjectT] = []
    release: list[ObjectT] = []
    # A reference with the UID alone would count here, but its events would wake another owner.
    this_owner = (owner_kind, objects.name(owner), objects.uid(owner))
    for candidate in candidates:
        controller = objects.controller_of(candidate)
        if controller is None:
            if not objects.is_terminating(candidate) and eligible(candidate) and matches(candidate):
                adopt.append(candidate)
        elif (controller.get("kind"), controller.get("name"), controller.get("uid")) != this_owner:
            continue
        elif matches(candidate):
            keep.append(candidate)
        elif eligible(candidate):
            release.append(candidate)
    if objects.is_terminating(owner):
        return Claims(keep=tuple(keep))
    return Claims(tuple(keep), tuple(adopt), tuple(release))


@dataclass(frozen=True, slots=True)
class Claimer[ObjectT: AnyObject = Object]:
    """Executes claims for one kind of owner and one kind of dependent."""

    client: RestClient
    owner_gvr: GVR
    dependents: Informer[ObjectT]
    finalizer: str = ""  # for adopted objects: a Job must count each of its pods before it vanishes
    eligible: Predicate[ObjectT] = _always_eligible

    async def claim(
        self, owner: AnyObject, selector: LabelSelector, is_member: Predicate[ObjectT] = _always_eligible
    ) -> list[ObjectT]:
        """Adopt and release. Returns the objects that the owner has afterwards."""

        def matches(candidate: ObjectT) -> bool:
            return selector.matches(objects.labels(candidate)) and is_member(candidate)

        candidates = claimable(self.dependents, owner)
        claims = compute_claims(owner, self.owner_gvr.kind, matches, candidates, self.eligible)
        owned = list(claims.keep)
        if claims.adopt and await self._can_adopt(owner):
            for orphan in claims.adopt:
                adopted = await self._adopt_orphan(owner, orphan)
                if adopted is not None:
                    owned.append(adopted)
        for dependent in claims.release:
            await self._release_dependent(owner, dependent)
        return owned

    async def _can_adopt(self, owner: AnyObject) -> bool:
        """Ask the API server, and not the cache, whether this very owner is still alive.

        After `kubectl delete --cascade=orphan`, the cache may show the orphans before it shows the deletion.
        If the dead owner adopted them again, the garbage collector would delete them.
        """
        request = self.client.get(self.owner_gvr, objects.name(owner), objects.namespace(owner))
        live = await ignore_not_found(request)
        if live is None:
            return False
        return objects.uid(live) == objects.uid(owner) and not objects.is_terminating(live)

    async def _adopt_orphan(self, owner: AnyObject, orphan: ObjectT) -> ObjectT | None:
        log.log(V2, "Patching object to add a controllerRef", extra=self._log_fields(owner, orphan))
        reference = objects.owner_reference(owner, self.owner_gvr.api_version, self.owner_gvr.kind)
        metadata: Object = {"ownerReferences": [reference]}
        if self.finalizer:
            metadata["finalizers"] = [self.finalizer]
        return await self._patch_metadata(orphan, metadata)

    async def _release_dependent(self, owner: AnyObject, dependent: ObjectT) -> None:
        log.log(V2, "Patching object to remove its controllerRef", extra=self._log_fields(owner, dependent))
        removal = {"$patch": "delete", "uid": objects.uid(owner)}
        await self._patch_metadata(dependent, {"ownerReferences": [removal]})

    async def _patch_metadata(self, dependent: ObjectT, metadata: Object) -> ObjectT | None:
        """The patched object; None if it is gone, was replaced, or was adopted by someone else.

        A strategic merge patch merges the lists, so other owners stay, and a repetition changes nothing.
        """
        # A UID cannot change. So the patch is refused if another object has this name by now.
        patch = {"metadata": {"uid": objects.uid(dependent), **metadata}}
        name = objects.name(dependent)
        namespace = objects.namespace(dependent)
        try:
            return await self.client.patch(
                self.dependents.gvr, name, patch, namespace, content_type=STRATEGIC
            )
        except errors.StatusError as error:
            invalid = error.code == HTTPStatus.UNPROCESSABLE_ENTITY
            if invalid or errors.is_not_found(error) or errors.is_conflict(error):
                return None
            raise

    def _log_fields(self, owner: AnyObject, dependent: ObjectT) -> dict[str, str]:
        return {
            "kind": self.dependents.gvr.kind,
            "object": kobj(dependent),
            "controller": objects.name(owner),
        }
