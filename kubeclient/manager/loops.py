"""The base of every controller: informer -> work queue -> `sync(key)`, with several workers.

A controller does not react to what happened. It compares what is wanted with what exists, and removes one
difference. An event only says which key to look at. So lost, repeated and late events cost time, but never
correctness, and a controller that starts anew needs no memory: the first list enqueues every key.

Invariants:

- No sync runs before the controller's informers have their first lists. With an empty store of pods, a
  ReplicaSet would create all its pods a second time.
- No sync starts while the process is unsure that it still leads (`kubeclient/fence.py`).
- A sync that fails is repeated with a back-off, until it succeeds. So `sync` just raises its errors.

Upstream: each controller in `pkg/controller` has its own `Run`, `worker` and `processNextWorkItem`.
"""

from __future__ import annotations

import abc
import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar, Protocol

from apimachinery import errors, objects
from apimachinery.objects import AnyObject
from componentbase import tracing
from componentbase.clock import RealClock, TimerClock
from componentbase.log import V1, V2, V3, kobj
from kubeclient.events import EventRecorder
from kubeclient.fence import Fence
from kubeclient.informer import Informer, InformerFactory
from kubeclient.manager.written import Written
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed, RestClient
from kubeclient.workqueue import FailureLimiter, WorkQueue

SETTLE_RETRY = 0.25  # seconds until the next look at a key whose writes the store does not show yet


log = logging.getLogger(__name__)


class TryAgain(Exception):
    """Nothing is wrong, but this sync has to be repeated after the usual back-off."""


class Recorder(Protocol):
    """A sink for events; see kubeclient.events.EventRecorder."""

    def event(self, obj: AnyObject, type: str, reason: str, message: str) -> None: ...


@dataclass(frozen=True)
class Context[OptionsT]:
    """The shared objects that the process gives to every controller. Each process has its own options."""

    client: RestClient  # the manager's own identity: informers, events, the lease
    informers: InformerFactory
    clock: TimerClock
    options: OptionsT
    recorder: Callable[[str], Recorder]  # by component, e.g. "replicaset-controller"
    accounts: Mapping[str, RestClient] = field(default_factory=dict)
    fence: Fence | None = None  # None without leader election

    @property
    def leading_since(self) -> float:
        """The monotonic time since which the process has led without a break.

        Before it, the whole machine may have been frozen. So that time must not count against a silent node.
        """
        return self.fence.opened_at if self.fence else -math.inf

    async def wait_leading(self) -> None:
        """Wait while the lease has run out, because another process may lead by now."""
        if self.fence:
            await self.fence.wait_open()

    def client_for(self, account: str) -> RestClient:
        """The client of a controller's own service account with `--use-service-account-credentials`.

        Otherwise, and for a controller without an account (""), it is the manager's client.
        """
        return self.accounts.get(account, self.client)


class Runnable(Protocol):
    """A controller as the manager sees it.

    The constructor registers informers; `run` starts after they have synced.
    """

    name: ClassVar[str]
    account: ClassVar[str]

    async def run(self) -> None: ...


class Loop[OptionsT](abc.ABC):
    """What both kinds of controller have: a client, a log and a recorder for events."""

    name: ClassVar[str]
    account: ClassVar[str] = ""  # its service account in kube-system, as the bootstrap roles name it

    def __init__(self, ctx: Context[OptionsT], *, component: str = "") -> None:
        self.ctx = ctx
        self.client = ctx.client_for(self.account)
        self.clock = ctx.clock
        self.recorder = ctx.recorder(component or self.name)
        self.log = logging.getLogger(f"{type(self).__module__.partition('.')[0]}.{self.name}")

    @abc.abstractmethod
    async def run(self) -> None:
        """Run until cancelled."""

    def event(self, obj: AnyObject, gvr: GVR, reason: str, message: str, type: str = "Normal") -> None:
        """Record an event about `obj`. Items of lists have no kind, so it is filled in from `gvr`."""
        with_kind = {**obj, "apiVersion": gvr.api_version, "kind": gvr.kind}
        self.recorder.event(with_kind, type, reason, message)
        # Events expire and are rate-limited, so the reason of a failure is in the default log too.
        level = V2 if type == "Warning" else V3
        if self.log.isEnabledFor(level):
            fields = {"object": kobj(obj), "kind": gvr.kind, "type": type, "reason": reason, "note": message}
            self.log.log(level, "Event occurred", extra=fields)

    def warn(self, obj: AnyObject, gvr: GVR, reason: str, message: str) -> None:
        self.event(obj, gvr, reason, message, "Warning")

    async def write_status[ObjectT: AnyObject](
        self, gvr: GVR[ObjectT], obj: AnyObject, status: AnyObject
    ) -> ObjectT | None:
        """Write the status if it has changed. Returns None if it has not, or if the object is gone."""
        if status == objects.status(obj):
            return None
        return await ignore_not_found(self.client.update_status(gvr, obj, status))

    def _log_failure(self, error: Exception, **fields: str) -> None:
        """Log a failed sync or pass as loudly as it deserves."""
        fields["err"] = str(error)
        if isinstance(error, errors.StatusError) and errors.is_conflict(error):
            # The cached object was out of date. That is routine, and the newer one is on its way.
            self.log.debug("Error syncing, retrying", extra=fields)
        elif isinstance(error, (errors.StatusError, ConnectionFailed, TimeoutError, TryAgain)):
            self.log.warning("Error syncing, retrying", extra=fields)
        else:
            # This is a bug in the controller, so it gets a traceback.
            self.log.error("Unhandled Error", exc_info=error, extra=fields)


class Controller[OptionsT](Loop[OptionsT]):
    """A work queue of keys and the workers that sync them."""

    queue_name: ClassVar[str] = ""  # upstream's label in the `workqueue_*` metrics; by default `name`

    def __init__(
        self,
        ctx: Context[OptionsT],
        *,
        workers: int = 1,
        component: str = "",
        limiter: FailureLimiter[str] | None = None,
    ) -> None:
        super().__init__(ctx, component=component)
        self.workers = workers
        self.queue: WorkQueue[str] = WorkQueue(ctx.clock, name=self.queue_name or self.name, limiter=limiter)

    @abc.abstractmethod
    async def sync(self, key: str) -> float | None:
        """Bring `key` one step nearer to its desired state.

        Returns the seconds until the next look, or None. They count from the start of the sync, so the time
        that the sync itself takes delays nothing.
        """

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for number in range(self.workers):
                group.create_task(self._run_worker(), name=f"{self.name}-{number}")

    def enqueue[ObjectT: AnyObject](self, obj: ObjectT) -> None:
        """Ask for a sync of this object. It is the handler for the controller's own resource."""
        self.queue.add(objects.key(obj))

    def watch[ObjectT: AnyObject](
        self, gvr: GVR[ObjectT], handle: Callable[[ObjectT], None] | None = None
    ) -> Informer[ObjectT]:
        """The shared informer of `gvr`; `handle` is called with every added, changed or deleted object."""
        informer: Informer[ObjectT] = self.ctx.informers.informer(gvr)
        if handle is None:
            return informer

        def on_update(old: ObjectT, new: ObjectT) -> None:
            labels_changed = objects.labels(old) != objects.labels(new)
            if labels_changed or objects.owner_references(old) != objects.owner_references(new):
                # Whoever selected or owned the object may have lost it. Only the old version leads there.
                handle(old)
            handle(new)

        def after_list() -> None:
            # A restore of etcd may have undone a write that the watch never showed. No event tells of that.
            if informer.synced:
                for obj in informer.store.list():
                    handle(obj)

        informer.add_handler(on_add=handle, on_update=on_update, on_delete=handle, after_list=after_list)
        if handle == self.enqueue:
            # A successor of the same name must not inherit the back-off.
            informer.add_handler(on_delete=lambda obj: self.queue.forget(objects.key(obj)))
        return informer

    def written_to(self, gvr: GVR) -> Written:
        """Read-your-own-writes for one resource (see `kubeclient.manager.written`)."""
        informer: Informer = self.ctx.informers.informer(gvr)
        written = Written(informer)

        def sync_writers() -> None:
            for key in written.pending_keys():
                self.queue.add(key)

        informer.add_handler(after_list=sync_writers)
        return written

    async def _run_worker(self) -> None:
        while True:
            key = await self.queue.get()
            await self.ctx.wait_leading()
            try:
                await self._sync_and_requeue(key)
            finally:
                self.queue.done(key)
            # With a full queue and syncs that write nothing, no `await` above lets another task run.
            await asyncio.sleep(0)

    async def _sync_and_requeue(self, key: str) -> None:
        """Sync one key, and decide when it comes back: after a back-off, when it asked to, or at an event."""
        began = self.clock.monotonic()
        try:
            with tracing.resume(f"sync {self.name}", self.queue.take_cause(key), key=key) as span:
                span.runs(self.sync)
                sync_again_in = await self.sync(key)
        except Exception as error:
            self._log_failure(error, key=key)
            self.queue.add_rate_limited(key)
            return
        self.queue.forget(key)
        if sync_again_in is not None:
            elapsed = self.clock.monotonic() - began
            self.queue.add_after(key, sync_again_in - elapsed)


class Periodic[OptionsT](Loop[OptionsT]):
    """A controller that checks everything every `period` seconds, and at once after `wake`."""

    def __init__(self, ctx: Context[OptionsT], *, period: float, component: str = "") -> None:
        super().__init__(ctx, component=component)
        self.period = period
        self._wake = asyncio.Event()

    def wake(self, *_: AnyObject) -> None:
        """Start the next pass at once. It can be used as an informer's handler."""
        self._wake.set()

    @abc.abstractmethod
    async def step(self) -> None:
        """One pass over everything. Errors are logged, and the next period tries again."""

    async def run(self) -> None:
        while True:
            await self.ctx.wait_leading()
            # Cleared before the pass, so that a change during the pass causes another one.
            self._wake.clear()
            try:
                await self.step()
            except Exception as error:
                self._log_failure(error, retry=f"{self.period:g}s")
            timer = self.clock.call_later(self.period, self._wake.set)
            try:
                await self._wake.wait()
            finally:
                timer.cancel()


async def run_controllers[OptionsT](
    client: RestClient,
    options: OptionsT,
    builders: Sequence[Callable[[Context[OptionsT]], Runnable]],
    accounts: Mapping[str, RestClient] | None = None,
    fence: Fence | None = None,
) -> None:
    """Run controllers on shared informers.

    A failed sync is only repeated. But if a controller's `run` itself raises, the process exits.
    """
    informers = InformerFactory(client)
    recorders: dict[str, EventRecorder] = {}

    def recorder_for(component: str) -> EventRecorder:
        return recorders.setdefault(component, EventRecorder(client, component))

    ctx = Context(client, informers, RealClock(), options, recorder_for, accounts or {}, fence)
    # All are built first, because their constructors ask for the informers and recorders that must run.
    controllers: list[tuple[Runnable, InformerFactory]] = []
    for build in builders:
        own_informers = InformerFactory(client, parent=informers)
        controller = build(replace(ctx, informers=own_informers))
        controllers.append((controller, own_informers))

    async with asyncio.TaskGroup() as group:
        group.create_task(informers.run(), name="informers")
        for component, recorder in recorders.items():
            group.create_task(recorder.run(), name=f"events/{component}")
        log.info("starting", extra={"controllers": len(controllers)})
        for controller, own_informers in controllers:
            group.create_task(_run_when_synced(controller, own_informers), name=controller.name)


async def _run_when_synced(controller: Runnable, informers: InformerFactory) -> None:
    """Run a controller once its own informers have synced. A resource that fails does not hold the others."""
    await informers.until_synced(controller.name)
    log.log(V1, "Starting controller", extra={"controller": controller.name})
    try:
        await controller.run()
    except Exception:
        log.exception("controller stopped", extra={"controller": controller.name})
        raise


async def ignore_already_exists[T](call: Awaitable[T]) -> T | None:
    """The result of a create, or None when an object of that name exists."""
    with errors.ignoring(errors.is_already_exists):
        return await call
    return None


async def ignore_not_found[T](call: Awaitable[T]) -> T | None:
    """The result, or None when the object does not exist (for example a delete repeated after a crash)."""
    with errors.ignoring(errors.is_not_found):
        return await call
    return None
