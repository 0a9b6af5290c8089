"""The garbage collector's loop: watch all resources, keep the graph, and confirm before each deletion."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.log import V2, kobj
from controllers import discovery
from controllers.garbage.graph import FOREGROUND, ORPHAN, Graph, Identity, Node, Work, decide
from controllers.garbage.monitors import Monitors
from controllers.runtime import Context, TryAgain, gather_limited, ignore_not_found
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed
from kubeclient.workqueue import WorkQueue


class GarbageCollector:
    """The loop. Its queues have objects to delete, owners whose dependents are kept, and new CRDs."""

    name: ClassVar[str] = "garbage-collector-controller"
    account: ClassVar[str] = "generic-garbage-collector"

    def __init__(self, ctx: Context) -> None:
        self.ctx = ctx
        self.client = ctx.client_for(self.account)
        self.clock = ctx.clock
        self.graph = Graph()
        self.to_delete: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_delete")
        self.to_orphan: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_orphan")
        self.to_discover: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_discover")
        self.recorder = ctx.recorder("garbage-collector-controller")
        self.log = logging.getLogger(f"controllers.{self.name}")
        self.monitors = Monitors(
            self.client, ctx.informers, self.graph, enqueue=self._enqueue, on_crd_change=self.to_discover.add
        )

    async def run(self) -> None:
        await self._discover_with_retries()
        await self._all_synced()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_discovery(), name=f"{self.name}-discovery")
            group.create_task(self._worker(self.to_discover, self.monitors.follow_crd), name="gc-crds")
            for number in range(self.ctx.options.concurrent_gc_syncs):
                group.create_task(
                    self._worker(self.to_delete, self.attempt_to_delete), name=f"gc-delete-{number}"
                )
            for number in range(4):
                group.create_task(
                    self._worker(self.to_orphan, self.attempt_to_orphan), name=f"gc-orphan-{number}"
                )

    # -- discovery -------------------------------------------------------------------------------------------

    def _enqueue(self, work: Work) -> None:
        for uid in work.delete:
            self.to_delete.add(uid)
        for uid in work.orphan:
            self.to_orphan.add(uid)

    async def _discover_with_retries(self) -> None:
        while True:
            try:
                await self.monitors.resync()
                return
            except (errors.StatusError, ConnectionFailed, TimeoutError) as error:
                self.log.warning("discovery failed, trying again: %s", error)
                await self.clock.sleep(1.0)

    async def _follow_discovery(self) -> None:
        while True:
            await self.clock.sleep(discovery.PERIOD)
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
        gvr = self.monitors.surface.by_kind(reference["apiVersion"], reference["kind"])
        gvr = gvr or self._former_resource(reference)
        if gvr is None:
            # Perhaps a custom kind that is not discovered yet: an unknown owner never leads to a deletion.
            raise TryAgain(f"owner kind {reference['apiVersion']}/{reference['kind']} is unknown")
        if gvr.namespaced and not node.identity.namespace:
            self._warn_namespace(node, reference)
            raise TryAgain("a cluster-scoped object cannot have a namespaced owner")
        namespace, uid = node.identity.namespace if gvr.namespaced else "", reference["uid"]
        coordinates = gvr, namespace, reference["name"], uid
        if coordinates not in self.monitors.absent:
            try:
                owner = await self._get(gvr, reference["name"], namespace)
            except TryAgain:
                if self._former_resource(reference) is None:
                    raise
                owner = None
            if owner is not None and o.uid(owner) == uid:
                return "waiting" if o.is_terminating(owner) and FOREGROUND in o.finalizers(owner) else "solid"
            self.monitors.absent.add(coordinates)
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
        found = await self._get(identity.resource, identity.name, identity.namespace)
        return found if found is not None and o.uid(found) == identity.uid else None

    async def _get(self, gvr: GVR, name: str, namespace: str) -> Object | None:
        """None if the API says that this object does not exist. Raises TryAgain if it cannot tell."""
        try:
            return await self.client.get(gvr, name, namespace or None)
        except errors.StatusError as error:
            if discovery.is_not_served(error):
                raise TryAgain(f"{gvr.qualified} is not served in {gvr.version}") from error
            if errors.is_not_found(error):
                return None
            raise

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
