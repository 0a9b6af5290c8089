"""The garbage collector's loop: watch all resources, keep the graph, and confirm before each deletion."""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.log import V2, kobj
from controllers.discovery import Surface, discover
from controllers.garbage.graph import FOREGROUND, ORPHAN, Graph, Identity, Node, Work, decide
from controllers.runtime import Context, TryAgain, gather_limited, ignore_not_found
from kubeclient.resources import EVENTS, GVR
from kubeclient.rest import ConnectionFailed
from kubeclient.workqueue import WorkQueue

DISCOVERY_PERIOD = 30.0
ABSENT_CACHE = 500  # absent owners that are remembered; a UID is never used again
IGNORED = {(EVENTS.group, "events"), ("events.k8s.io", "events")}
CRDS = ("apiextensions.k8s.io", "customresourcedefinitions")
Coordinates = tuple[GVR, str, str, str]  # resource, namespace, name and UID


def _is_served(crd: Object) -> bool:
    conditions = (crd.get("status") or {}).get("conditions") or []
    established = any(each["type"] == "Established" and each["status"] == "True" for each in conditions)
    return established and any(each["served"] for each in crd["spec"]["versions"])


class GarbageCollector:
    """The loop. Its queues have objects to delete, owners whose dependents are kept, and new CRDs."""

    name: ClassVar[str] = "garbage-collector-controller"
    account: ClassVar[str] = "generic-garbage-collector"

    def __init__(self, ctx: Context) -> None:
        self.ctx = ctx
        self.client = ctx.client_for(self.account)
        self.clock = ctx.clock
        self.graph = Graph()
        self.surface = Surface()
        self.to_delete: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_delete")
        self.to_orphan: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_orphan")
        self.to_discover: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_discover")
        self.recorder = ctx.recorder("garbage-collector-controller")
        self.log = logging.getLogger(f"controllers.{self.name}")
        self._watched: set[tuple[str, str]] = set()
        self._crds: dict[str, tuple[str, str]] = {}  # group and kind, by the UID of their CRD
        self._absent: OrderedDict[Coordinates, None] = OrderedDict()

    async def run(self) -> None:
        await self._discover_with_retries()
        await self._all_synced()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_discovery(), name=f"{self.name}-discovery")
            group.create_task(self._worker(self.to_discover, self._discover), name="gc-crds")
            for number in range(self.ctx.options.concurrent_gc_syncs):
                group.create_task(
                    self._worker(self.to_delete, self.attempt_to_delete), name=f"gc-delete-{number}"
                )
            for number in range(4):
                group.create_task(
                    self._worker(self.to_orphan, self.attempt_to_orphan), name=f"gc-orphan-{number}"
                )

    # -- discovery -------------------------------------------------------------------------------------------

    async def refresh(self) -> None:
        """Discover the served resources and watch the new ones."""
        surface = await discover(self.client)
        for failure in surface.failures:
            self.log.warning("discovery incomplete: %s", failure)
        if surface.failures:  # the kinds of a group that has failed may still exist
            surface.resources += [each for each in self.surface.resources if each not in surface.resources]
        self.surface = surface
        for resource in surface.resources:
            at = (resource.gvr.group, resource.gvr.resource)
            if (
                {"list", "watch", "delete"} <= resource.verbs
                and at not in IGNORED
                and at not in self._watched
            ):
                self._watched.add(at)
                self._watch(resource.gvr)

    def _watch(self, gvr: GVR) -> None:
        def put(obj: Object) -> None:
            self._enqueue(self.graph.put(gvr, obj))
            if (gvr.group, gvr.resource) == CRDS and _is_served(obj):
                self._crds[o.uid(obj)] = f"{obj['spec']['group']}/", obj["spec"]["names"]["kind"]
                self.to_discover.add(o.uid(obj))

        def gone(obj: Object) -> None:
            self._crds.pop(o.uid(obj), None)
            self._note_absent((gvr, o.namespace(obj), o.name(obj), o.uid(obj)))
            self._enqueue(self.graph.remove(o.uid(obj)))

        self.ctx.informers.informer(gvr).add_handler(put, lambda _old, new: put(new), gone)

    def _enqueue(self, work: Work) -> None:
        for uid in work.delete:
            self.to_delete.add(uid)
        for uid in work.orphan:
            self.to_orphan.add(uid)

    async def _discover(self, uid: str) -> None:
        """Learn the kind of a new CRD now, and not with the next period."""
        if (kind := self._crds.get(uid)) and self.surface.by_kind(*kind) is None:
            await self.refresh()
            if self.surface.by_kind(*kind) is None:
                raise TryAgain(f"discovery does not list the kind {kind[1]} yet")

    async def _discover_with_retries(self) -> None:
        while True:
            try:
                await self.refresh()
                return
            except (errors.StatusError, ConnectionFailed, TimeoutError) as error:
                self.log.warning("discovery failed, trying again: %s", error)
                await self.clock.sleep(1.0)

    async def _follow_discovery(self) -> None:
        while True:
            await self.clock.sleep(DISCOVERY_PERIOD)
            await self._discover_with_retries()

    async def _all_synced(self) -> None:
        """Wait up to a minute for the informers, so that decisions do not rest on half a graph.

        A resource that does not sync in that time is logged, and the collector starts without it.
        """
        try:
            await self.ctx.informers.wait_synced(60.0)
        except TimeoutError as error:
            self.log.warning("starting without all resources: %s", error)

    # -- workers ---------------------------------------------------------------------------------------------

    async def _worker(self, queue: WorkQueue[str], act: Callable[[str], Awaitable[None]]) -> None:
        while True:
            uid = await queue.get()
            try:
                await act(uid)
                queue.forget(uid)
            except (errors.StatusError, ConnectionFailed, TimeoutError, TryAgain) as error:
                # Conflicts and owners of unknown kinds are routine. A refusal keeps garbage for ever.
                conflict = isinstance(error, errors.StatusError) and errors.is_conflict(error)
                level = logging.DEBUG if conflict or isinstance(error, TryAgain) else logging.WARNING
                self.log.log(level, "error syncing item", extra={"uid": uid, "err": str(error)})
                queue.add_rate_limited(uid)
            except Exception:
                self.log.exception("failed", extra={"uid": uid})
                queue.add_rate_limited(uid)
            finally:
                queue.done(uid)

    async def attempt_to_delete(self, uid: str) -> None:
        """Delete the object if no owner is left; continue a foreground deletion."""
        node = self.graph.node(uid)
        if node is None or node.virtual or node.identity.resource is None:
            return
        if node.terminating and not node.deleting_dependents:
            return
        live = await self._live(node.identity)
        if live is None:
            self._enqueue(self.graph.remove(uid))
            return
        if node.deleting_dependents:
            await self._advance_foreground(node, live)
            return
        # The graph may not show yet that the object is already being deleted.
        if o.owner_references(live) and not o.is_terminating(live):
            await self._check_owners(node, live)

    async def _advance_foreground(self, node: Node, live: Object) -> None:
        blocking = node.blocking
        if not blocking:
            await self._remove_finalizer(node.identity, live, FOREGROUND)
            return
        for dependent in blocking:
            if not dependent.deleting_dependents:
                self.to_delete.add(dependent.identity.uid)

    async def _check_owners(self, node: Node, live: Object) -> None:
        states: dict[str, list[str]] = {"solid": [], "dangling": [], "waiting": []}
        for reference in o.owner_references(live):
            states[await self._owner_state(node, reference)].append(reference["uid"])
        decision = decide(node, states["solid"], states["dangling"], states["waiting"])
        gvr = node.identity.resource
        assert gvr is not None
        if decision.drop:
            self._log_decision("remove dangling references and waiting references for item", gvr, live)
            kept = [r for r in o.owner_references(live) if r["uid"] not in decision.drop]
            await self._write_owners(gvr, live, kept)
        if decision.unblock:
            freed = [{**r, "blockOwnerDeletion": False} for r in o.owner_references(live)]
            live = await self._write_owners(gvr, live, freed) or live
        if decision.delete:
            self._log_decision("Deleting item", gvr, live, propagationPolicy=decision.delete)
            # The version is a precondition too: an owner reference may have been added in the meantime.
            options = {
                "preconditions": {"uid": o.uid(live), "resourceVersion": o.meta(live)["resourceVersion"]},
                "propagationPolicy": decision.delete,
            }
            call = self.client.delete(gvr, o.name(live), o.namespace(live) or None, options=options)
            await ignore_not_found(call)

    async def _owner_state(self, node: Node, reference: Object) -> str:
        """The state of an owner: "solid", "dangling" or "waiting".

        It comes from the remembered absent owners, or from the API. A wrong reference to an existing UID must
        not affect the right ones, so all coordinates are remembered.
        """
        gvr = self.surface.by_kind(reference["apiVersion"], reference["kind"])
        gvr = gvr or self._former_resource(reference)
        if gvr is None:
            # Perhaps a custom kind that is not discovered yet: an unknown owner never leads to a deletion.
            raise TryAgain(f"owner kind {reference['apiVersion']}/{reference['kind']} is unknown")
        if gvr.namespaced and not node.identity.namespace:
            self._warn_namespace(node, reference)
            raise TryAgain("a cluster-scoped object cannot have a namespaced owner")
        namespace, uid = node.identity.namespace if gvr.namespaced else "", reference["uid"]
        coordinates = gvr, namespace, reference["name"], uid
        if coordinates not in self._absent:
            owner = await ignore_not_found(self.client.get(gvr, reference["name"], namespace))
            if owner is not None and o.uid(owner) == uid:
                return "waiting" if o.is_terminating(owner) and FOREGROUND in o.finalizers(owner) else "solid"
            self._note_absent(coordinates)
        known = self.graph.node(uid)
        if known is not None and not known.virtual and known.identity.namespace not in ("", namespace):
            self._warn_namespace(node, reference)
        return "dangling"

    def _former_resource(self, reference: Object) -> GVR | None:
        """The resource of a deleted owner whose CRD has been deleted too."""
        known = self.graph.node(reference["uid"])
        return known.identity.resource if known is not None and known.virtual else None

    def _warn_namespace(self, node: Node, reference: Object) -> None:
        namespace = node.identity.namespace
        text = f"ownerRef [{reference['apiVersion']}/{reference['kind']}, namespace: {namespace}, name: "
        text += f'{reference["name"]}, uid: {reference["uid"]}] does not exist in namespace "{namespace}"'
        self.recorder.event(_involved(node.identity), "Warning", "OwnerRefInvalidNamespace", text)

    def _note_absent(self, coordinates: Coordinates) -> None:
        self._absent[coordinates] = None
        while len(self._absent) > ABSENT_CACHE:
            self._absent.popitem(last=False)

    # -- orphaning -------------------------------------------------------------------------------------------

    async def attempt_to_orphan(self, uid: str) -> None:
        """Remove the reference to the owner from all its dependents, then remove the owner's finalizer."""
        node = self.graph.node(uid)
        if node is None or not node.orphaning:
            return
        dependents = list(node.dependents.values())
        await gather_limited(lambda d=d: self._release(d, uid) for d in dependents)  # type: ignore[misc]
        live = await self._live(node.identity)
        if live is not None:
            await self._remove_finalizer(node.identity, live, ORPHAN)

    async def _release(self, dependent: Node, owner_uid: str) -> None:
        live = await self._live(dependent.identity)
        if live is None or dependent.identity.resource is None:
            return
        kept = [r for r in o.owner_references(live) if r["uid"] != owner_uid]
        if len(kept) != len(o.owner_references(live)):
            self._log_decision("Orphaning item", dependent.identity.resource, live)
            await self._write_owners(dependent.identity.resource, live, kept)

    # -- writes ----------------------------------------------------------------------------------------------

    def _log_decision(self, message: str, gvr: GVR, item: Object, **fields: str) -> None:
        self.log.log(V2, message, extra={"kind": gvr.kind, "item": kobj(item), **fields})

    async def _live(self, identity: Identity) -> Object | None:
        """The current object from the API; None when it was deleted or another object has its name."""
        assert identity.resource is not None
        found = await ignore_not_found(
            self.client.get(identity.resource, identity.name, identity.namespace or None)
        )
        return found if found is not None and o.uid(found) == identity.uid else None

    async def _write_owners(self, gvr: GVR, live: Object, references: list[Object]) -> Object | None:
        """Replace the owner references of exactly this version of the object. A conflict is retried."""
        metadata = {
            "uid": o.uid(live),
            "resourceVersion": o.meta(live)["resourceVersion"],
            "ownerReferences": references or None,
        }
        call = self.client.patch(gvr, o.name(live), {"metadata": metadata}, o.namespace(live) or None)
        return await ignore_not_found(call)

    async def _remove_finalizer(self, identity: Identity, live: Object, finalizer: str) -> None:
        if finalizer not in o.finalizers(live):
            return
        kept = [f for f in o.finalizers(live) if f != finalizer]
        assert identity.resource is not None
        self._log_decision("remove finalizer for item", identity.resource, live, finalizer=finalizer)
        metadata = {
            "uid": o.uid(live),
            "resourceVersion": o.meta(live)["resourceVersion"],
            "finalizers": kept or None,
        }
        patch = {"metadata": metadata}
        await ignore_not_found(
            self.client.patch(identity.resource, identity.name, patch, identity.namespace or None)
        )


def _involved(identity: Identity) -> Object:
    return {
        "apiVersion": identity.api_version,
        "kind": identity.kind,
        "metadata": {"name": identity.name, "namespace": identity.namespace, "uid": identity.uid},
    }
