"""Tracks the objects that a run has created, so that it never updates or deletes another user's objects.

Each creation is recorded before it is sent. Each update and deletion has the object's UID as a precondition.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import time
import uuid
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.checks.observed import Update
from hardway.chaos.load.api import FAILURES
from hardway.chaos.load.setup import insist
from hardway.chaos.objects import claims, merge
from hardway.chaos.objects.helm import FIELD_MANAGER, Stage, stage
from hardway.chaos.running.maintenance import api
from hardway.why.chain import Ref
from kubeclient import resources as r
from kubeclient.resources import GVR
from kubeclient.rest import APPLY, RestClient, retry_on_conflict

MADE_BY = "chaos.hardway.dev/run"  # identifies the run's object if the response to its creation is lost
REMOVE_TIMEOUT = 120.0
CONFLICTS = 20  # retries, since a controller may keep updating the status
POLL = 0.25
# No object has this resourceVersion, so a server-side apply with it can create but never overwrite.
CREATE_ONLY = "1"
# The API server returns this error with status 500, for example for a duplicate environment variable, but
# retrying does not help.
UNFIT_FOR_APPLY = "failed to create typed patch object"


def identity(ref: Ref) -> Ref:
    """Return an object reference with its API group but without the version.

    An object is the same in all versions of its API group.
    """
    return ref._replace(api_version=ref.api_version.rpartition("/")[0])


@dataclass(eq=False)
class Created:
    """An object that the run created, as it was last sent. `uid` is empty until ownership is confirmed."""

    resource: GVR
    obj: Object
    uid: str = ""


class Owned:
    def __init__(self, client: RestClient, run_id: str = "") -> None:
        self.client = client
        self.foreign_volumes: set[str] = set()
        """The names of the PersistentVolumes that existed before the run."""
        self.server_side = False
        """Whether to write with server-side apply. Conflicts are never forced."""
        self.save: Callable[[Object], Awaitable[None]] | None = None
        """A callback that persists an entry for `from_entries`, in case this process is killed."""
        self._run_id = run_id or str(uuid.uuid4())
        self._created: list[Created] = []

    @classmethod
    def from_entries(cls, client: RestClient, run_id: str, entries: Iterable[Object]) -> Owned:
        """Rebuild a run's list of objects from its saved entries, with enough detail to delete them."""
        owned = cls(client, run_id)
        latest = {entry["number"]: entry for entry in entries}
        for entry in latest.values():
            owned._created.append(Created(GVR(*entry["resource"]), entry["object"], entry["uid"]))
            owned.foreign_volumes.update(entry["foreignVolumes"])
        return owned

    async def _save(self, created: Created) -> None:
        """Persist what is needed to delete an object later. Its data is omitted, because it may be secret."""
        if self.save is None:
            return
        obj, spec = created.obj, {}
        if created.resource == r.STATEFULSETS:
            spec = {name: o.dig(obj, "spec", name) for name in ("selector", "volumeClaimTemplates")}
        metadata = {"name": o.name(obj), "namespace": o.namespace(obj)}
        entry = {
            "number": self._created.index(created),
            "resource": list(created.resource),
            "object": {
                "apiVersion": obj["apiVersion"],
                "kind": obj["kind"],
                "metadata": metadata,
                "spec": spec,
            },
            "uid": created.uid,
            "foreignVolumes": sorted(self.foreign_volumes),
        }
        await self.save(entry)

    def last_created(self, ref: Ref) -> Created | None:
        """Return the latest object that the run created under this name, or None.

        The object may have been deleted since.
        """
        ours = (each for each in reversed(self._created) if each.uid and o.name(each.obj) == ref.name)
        return next((each for each in ours if identity(Ref.to(each.obj)) == identity(ref)), None)

    async def read(self, created: Created) -> Object | None:
        """Fetch an object that the run created.

        Returns None if the object no longer exists, or if someone else's object now has its name.
        """
        found = await api.find(self.client, created.resource, o.name(created.obj), o.namespace(created.obj))
        if found is None:
            return None
        if created.uid:
            return found if o.uid(found) == created.uid else None
        is_earlier_one = any(each.uid == o.uid(found) for each in self._created)
        return found if o.annotations_of(found).get(MADE_BY) == self._run_id and not is_earlier_one else None

    def _marked(self, obj: Object) -> Object:
        annotations = {**o.annotations_of(obj), MADE_BY: self._run_id}
        return {**obj, "metadata": {**obj["metadata"], "annotations": annotations}}

    async def create(self, resource: GVR, obj: Object) -> Object:
        created = Created(resource, self._marked(obj))
        self._created.append(created)
        return await api.uninterrupted(self._send(created))

    async def _send(self, created: Created) -> Object:
        await self._save(created)
        try:
            if self.server_side:
                stored = await self._apply(created.resource, created.obj, resourceVersion=CREATE_ONLY)
            else:
                stored = await _write(lambda: self.client.create(created.resource.untyped, created.obj))
        except errors.StatusError as error:
            exists = errors.is_already_exists(error) or errors.is_conflict(error)
            own = await self.read(created) if exists else None
            if own is None:
                raise
            stored = own
        created.uid = o.uid(stored)
        await self._save(created)
        return stored

    async def _apply(self, resource: GVR, obj: Object, **precondition: str) -> Object:
        body = {**obj, "metadata": {**obj["metadata"], **precondition}}
        params = {"fieldManager": FIELD_MANAGER}

        async def attempt() -> Object:
            try:
                return await self.client.patch(
                    resource.untyped, o.name(obj), body, o.namespace(obj), content_type=APPLY, params=params
                )
            except errors.StatusError as error:
                if error.message.startswith(UNFIT_FOR_APPLY):
                    raise errors.bad_request(error.message) from None
                raise

        return await _write(attempt)

    async def update(self, created: Created, resource: GVR, obj: Object) -> Update | None:
        """Merge a new manifest into an object that the run created.

        Returns None if the object no longer exists.
        """
        old, new = created.obj, self._marked(obj)
        created.resource = resource
        await self._save(created)  # the previous API version may no longer be served

        async def attempt() -> Update | None:
            live = await self.read(created)
            if live is None:
                return None
            if self.server_side:
                return Update(old, new, live, await self._apply(resource, new, uid=created.uid))
            merged = merge.three_way(old, new, live)  # keeps the live UID and resourceVersion
            if merged != live:
                merged = await _write(lambda: self.client.update(resource.untyped, merged))
            return Update(old, new, live, merged)

        # A server-side apply conflicts with another field manager, so a retry would conflict again.
        attempts = 1 if self.server_side else CONFLICTS
        update: Update | None = await retry_on_conflict(attempt, attempts=attempts)
        if update:
            created.obj = new
        return update

    # -- deleting

    async def delete(self, created: Created, policy: str = "Background") -> None:
        """Delete an object if it still belongs to the run. Raises StatusError if the API server refuses."""
        own = await self.read(created)
        if own is None or await self._holds_foreign_volume(created.resource, own):
            return
        created.uid = o.uid(own)
        options = {"preconditions": {"uid": created.uid}, "propagationPolicy": policy}
        delete = functools.partial(self.client.delete, created.resource, o.name(own), o.namespace(own))
        try:
            await _write(lambda: delete(options=options))
        except errors.StatusError as error:
            if not errors.is_not_found(error) and not errors.is_conflict(error):
                raise

    async def _holds_foreign_volume(self, resource: GVR, obj: Object) -> bool:
        """Return True if deleting the object would delete a claim that is bound to a pre-existing volume.

        Such a volume may become available during the run and bind to the run's claim, which must then be
        kept.
        """
        held = [obj] if resource == r.PERSISTENTVOLUMECLAIMS else []
        if resource == r.NAMESPACES:
            held = await api.list_all(self.client, r.PERSISTENTVOLUMECLAIMS, o.name(obj))
        return any(o.spec(claim).get("volumeName") in self.foreign_volumes for claim in held)

    async def wait_until_gone(self, created: Created, give_up_at: float) -> bool:
        while await self.read(created):
            if time.monotonic() > give_up_at:
                return False
            await asyncio.sleep(POLL)
        return True

    async def remove_all(self) -> list[Ref]:
        """Delete all objects that the run created, and wait until they are gone.

        Returns references to the objects that may still exist.
        """
        give_up_at = time.monotonic() + REMOVE_TIMEOUT
        with contextlib.suppress(*FAILURES):
            for current in reversed(Stage):
                batch = [each for each in self._created if stage(each.obj) == current]
                # Foreground deletion keeps an owner until its pods are gone.
                policy = "Foreground" if current == Stage.PODS else "Background"
                for created in batch:
                    with contextlib.suppress(errors.StatusError):  # leftovers are reported to the caller
                        await self.delete(created, policy)
                for created in batch:
                    if await self.wait_until_gone(created, give_up_at):
                        self._created.remove(created)
                    await self._add_claims(created)
        return list(dict.fromkeys(Ref.to(each.obj) for each in self._created))

    async def _add_claims(self, created: Created) -> None:
        """Add the claims that a deleted StatefulSet leaves behind to the objects to delete.

        `preflight.py` has verified that none of these claims existed before the run.
        """
        if created.resource != r.STATEFULSETS or not created.uid:
            return
        for claim in await api.list_all(self.client, r.PERSISTENTVOLUMECLAIMS, o.namespace(created.obj)):
            labels = o.dig(created.obj, "spec", "selector", "matchLabels") or {}
            if claims.is_claim_of(o.name(claim), created.obj) and labels.items() <= o.labels(claim).items():
                self._created.append(Created(r.PERSISTENTVOLUMECLAIMS, claim, o.uid(claim)))


async def _write(request: Callable[[], Awaitable[Object]]) -> Object:
    """Retry an API write on transient errors.

    After a timeout, make one last attempt so that the API server's own error, such as a webhook failure, is
    raised.
    """
    try:
        return await insist(request)
    except TimeoutError:
        return await request()
