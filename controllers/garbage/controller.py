"""The garbage collector deletes an object when all its owners are gone.

`kubectl delete deployment web` deletes one object. Its ReplicaSets and pods follow because each names its
owner in `metadata.ownerReferences`. The propagation policy of the request chooses the order:

    Background   The owner is removed at once. The collector then deletes its dependents.
    Foreground   The finalizer `foregroundDeletion` holds the owner. The collector deletes the dependents,
                 and removes the finalizer when none with `blockOwnerDeletion` is left.
    Orphan       The finalizer `orphan` holds the owner. The collector removes the references to it, and then
                 the finalizer. The dependents stay.

    monitors.py --events--> graph.py --UIDs--> queues --> this file: owners.py, decision.py, operations.py

Invariants:

- The graph only says which objects to look at. Before a deletion, the API confirms the object's references
  and the states of their owners.
- A worker takes one step, and never waits for a dependent. The event of that step causes the next one.
- All progress is in the objects' finalizers and references. So a new manager goes on where this one died.

Upstream: `pkg/controller/garbagecollector/garbagecollector.go`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import ClassVar

from apimachinery import errors, objects
from componentbase.failures import Contained
from componentbase.log import V2, kobj
from controllers import discovery
from controllers.garbage import operations
from controllers.garbage.absent import Coordinates
from controllers.garbage.decision import Delete, Keep, OwnerState, decide
from controllers.garbage.graph import FOREGROUND, ORPHAN, Graph, Node, Work, references_of
from controllers.garbage.monitors import Monitors
from controllers.garbage.operations import Item
from controllers.garbage.owners import OwnerLookup
from controllers.runtime import Context, TryAgain, gather_limited
from kubeclient.rest import ConnectionFailed
from kubeclient.workqueue import WorkQueue

_ORPHAN_WORKERS = 4
_FIRST_LISTS_TIMEOUT = 60.0  # seconds
_DISCOVERY_RETRY = 1.0  # seconds


class GarbageCollector:
    """Unlike other controllers, it has several queues, and knows an object by its UID and not by its name."""

    name: ClassVar[str] = "garbage-collector-controller"
    account: ClassVar[str] = "generic-garbage-collector"

    def __init__(self, ctx: Context) -> None:
        self.ctx = ctx
        self.client = ctx.client_for(self.account)
        self.log = logging.getLogger(f"controllers.{self.name}")
        self.to_delete: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_delete")
        self.to_orphan: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_orphan")
        # The names of CRDs that have changed.
        self.to_discover: WorkQueue[str] = WorkQueue(ctx.clock, name="garbage_collector_attempt_to_discover")
        self.graph = Graph()
        self.monitors = Monitors(
            self.client, ctx.informers, self.graph, enqueue=self._enqueue, on_crd_change=self.to_discover.add
        )
        self.owners = OwnerLookup(self.client, self.graph, self.monitors, ctx.recorder(self.name))

    # -- deleting --------------------------------------------------------------------------------------------

    async def attempt_to_delete(self, uid: str) -> None:
        """Delete the object if no owner keeps it, or go on with its foreground deletion."""
        node = self.graph.node(uid)
        if node is None or node.virtual:
            return  # it was deleted while it waited in the queue
        if node.terminating and not node.deleting_dependents:
            return  # it waits for others, such as its kubelet

        item = await self._read(node)
        if item is None:
            # The API is ahead of the watch. The dependents need not wait for the event.
            self._enqueue(self.graph.remove(uid))
        elif node.deleting_dependents:
            await self._continue_foreground_deletion(node, item)
        elif not objects.is_terminating(item.obj):  # the graph may not show our own deletion yet
            decision = await self._decide(node, item)
            await self._execute(decision, item)

    async def _decide(self, node: Node, item: Item) -> Keep | Delete:
        uids: dict[OwnerState, list[str]] = {state: [] for state in OwnerState}
        for reference in references_of(item.obj):
            state = await self.owners.classify(node.identity, reference)
            uids[state].append(reference["uid"])
        return decide(node, uids[OwnerState.SOLID], uids[OwnerState.DANGLING], uids[OwnerState.WAITING])

    async def _execute(self, decision: Keep | Delete, item: Item) -> None:
        if isinstance(decision, Delete):
            if decision.unblock_owners:
                item = await operations.unblock_owners(self.client, item)
            self._log_decision("Deleting item", item, propagationPolicy=decision.propagation_policy)
            await operations.delete(self.client, item, decision.propagation_policy)
        elif decision.former_owners:
            self._log_decision("remove dangling references and waiting references for item", item)
            await operations.remove_owners(self.client, item, decision.former_owners)

    async def _continue_foreground_deletion(self, owner: Node, item: Item) -> None:
        """Let the owner go if nothing blocks it. The graph enqueues it again whenever a dependent leaves."""
        blocking = owner.blocking
        if not blocking:
            await self._remove_finalizer(item, FOREGROUND)
            return
        for dependent in blocking:
            # One that waits itself is on its way. In a cycle, the two would enqueue each other for ever.
            if not dependent.deleting_dependents:
                self.to_delete.add(dependent.identity.uid)

    # -- orphaning -------------------------------------------------------------------------------------------

    async def attempt_to_orphan(self, uid: str) -> None:
        """Remove the references to an owner, and only then let it go. Otherwise they would dangle."""
        owner = self.graph.node(uid)
        if owner is None or not owner.orphaning:
            return
        await gather_limited(
            [partial(self._orphan, dependent, uid) for dependent in owner.dependents.values()]
        )
        item = await self._read(owner)
        if item is not None:
            await self._remove_finalizer(item, ORPHAN)

    async def _orphan(self, dependent: Node, owner_uid: str) -> None:
        item = await self._read(dependent)
        if item is None:
            return
        # An earlier attempt may have removed the reference, and then failed at another dependent.
        if any(reference["uid"] == owner_uid for reference in references_of(item.obj)):
            self._log_decision("Orphaning item", item)
            await operations.remove_owners(self.client, item, frozenset([owner_uid]))

    # -- steps of both ---------------------------------------------------------------------------------------

    async def _read(self, node: Node) -> Item | None:
        identity = node.identity
        if identity.resource is None:
            raise operations.NotServed(f"the kind {identity.kind} is no longer served")
        wanted = Coordinates(identity.resource, identity.namespace, identity.name, identity.uid)
        return await operations.read(self.client, wanted)

    async def _remove_finalizer(self, item: Item, finalizer: str) -> None:
        if finalizer in objects.finalizers(item.obj):
            self._log_decision("remove finalizer for item", item, finalizer=finalizer)
            await operations.remove_finalizer(self.client, item, finalizer)

    def _log_decision(self, message: str, item: Item, **fields: str) -> None:
        self.log.log(V2, message, extra={"kind": item.resource.kind, "item": kobj(item.obj), **fields})

    # -- queues and workers ----------------------------------------------------------------------------------

    async def run(self) -> None:
        await self._resync_monitors()
        try:
            # In half a graph, an owner would seem to have no dependents to wait for, or to orphan.
            await self.ctx.informers.wait_synced(_FIRST_LISTS_TIMEOUT)
        except TimeoutError as error:
            # But one broken resource must not keep the garbage of all others for ever.
            self.log.warning("starting without all resources: %s", error)

        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_discovery(), name=f"{self.name}-discovery")
            group.create_task(self._run_worker(self.to_discover, self.monitors.follow_crd), name="gc-crds")
            for number in range(self.ctx.options.concurrent_gc_syncs):
                worker = self._run_worker(self.to_delete, self.attempt_to_delete)
                group.create_task(worker, name=f"gc-delete-{number}")
            for number in range(_ORPHAN_WORKERS):
                worker = self._run_worker(self.to_orphan, self.attempt_to_orphan)
                group.create_task(worker, name=f"gc-orphan-{number}")

    def _enqueue(self, work: Work) -> None:
        for uid in work.delete:
            self.to_delete.add(uid)
        for uid in work.orphan:
            self.to_orphan.add(uid)

    async def _run_worker(self, queue: WorkQueue[str], attempt: Callable[[str], Awaitable[None]]) -> None:
        while True:
            key = await queue.get()
            try:
                await attempt(key)
            except Exception as error:
                self._log_failure(key, error)
                queue.add_rate_limited(key)
            else:
                queue.forget(key)
            finally:
                queue.done(key)

    def _log_failure(self, key: str, error: Exception) -> None:
        fields = {"uid": key, "err": str(error)}
        if isinstance(error, TryAgain) or errors.is_conflict(error):
            self.log.debug("error syncing item", extra=fields)  # routine
        elif isinstance(error, (errors.StatusError, ConnectionFailed, TimeoutError)):
            self.log.warning("error syncing item", extra=fields)  # a lasting refusal keeps garbage for ever
        else:
            self.log.error("Unhandled Error", exc_info=error, extra=fields)

    async def _follow_discovery(self) -> None:
        while True:
            await self.ctx.clock.sleep(discovery.PERIOD)
            await self._resync_monitors()

    async def _resync_monitors(self) -> None:
        """Try until it succeeds."""
        while True:
            with Contained(self.log, "discovery failed, trying again"):
                await self.monitors.resync()
                return
            await self.ctx.clock.sleep(_DISCOVERY_RETRY)
