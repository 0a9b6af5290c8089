"""The base of every controller: informer -> work queue -> `sync(key)`, with N workers.

Handlers only enqueue keys. `sync` reads the stores again, computes a plan and executes it. It uses no data
from the event, so lost, duplicated and delayed events cost time but never correctness.
"""

from __future__ import annotations

import abc
import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar, Generic, Protocol, TypeVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.clock import RealClock, TimerClock
from kubeclient.events import EventRecorder
from kubeclient.fence import Fence
from kubeclient.informer import Informer, InformerFactory
from kubeclient.manager.written import Written
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed, RestClient
from kubeclient.workqueue import FailureLimiter, WorkQueue

SETTLE_RETRY = 0.25  # seconds until the next look at a key whose writes the store does not show yet

OptionsT = TypeVar("OptionsT")
T = TypeVar("T")

log = logging.getLogger(__name__)


class TryAgain(Exception):
    """Nothing is wrong, but this sync has to be repeated after the usual back-off."""


class Recorder(Protocol):
    """A sink for events; see kubeclient.events.EventRecorder."""

    def event(self, obj: Object, type: str, reason: str, message: str) -> None: ...


@dataclass(frozen=True)
class Context(Generic[OptionsT]):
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
        """The monotonic time since which the lease has not run out. Before it, all may have stood still."""
        return self.fence.opened_at if self.fence else -math.inf

    async def wait_leading(self) -> None:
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


class Loop(abc.ABC, Generic[OptionsT]):
    """A controller with a client, a log and a recorder for events."""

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

    def event(self, obj: Object, gvr: GVR, reason: str, message: str, type: str = "Normal") -> None:
        """Record an event about `obj`. Items of lists have no kind, so it is filled in from `gvr`."""
        typed = {**obj, "apiVersion": gvr.api_version, "kind": gvr.kind}
        self.recorder.event(typed, type, reason, message)

    def warn(self, obj: Object, gvr: GVR, reason: str, message: str) -> None:
        self.event(obj, gvr, reason, message, "Warning")


class Controller(Loop[OptionsT]):
    """A work queue of keys and the workers that sync them."""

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
        self.queue: WorkQueue[str] = WorkQueue(ctx.clock, name=self.name, limiter=limiter)

    @abc.abstractmethod
    async def sync(self, key: str) -> float | None:
        """Bring `key` one step nearer to its desired state.

        Returns the seconds until the next look, or None. They count from the start of the sync, so the time
        that the sync itself takes delays nothing.
        """

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for number in range(self.workers):
                group.create_task(self._worker(), name=f"{self.name}-{number}")

    def enqueue(self, obj: Object) -> None:
        self.queue.add(o.key(obj))

    def watch(self, gvr: GVR, handle: Callable[[Object], None] | None = None) -> Informer:
        """The shared informer of `gvr`; `handle` is called with every added, changed or deleted object.

        If an update changes labels or owners, `handle` gets the old object too, so that its
        former owner is notified.
        """
        informer = self.ctx.informers.informer(gvr)
        if handle is not None:
            informer.add_handler(handle, _old_and_new(handle), handle)
        return informer

    def written_to(self, gvr: GVR) -> Written:
        """Read-your-own-writes for one resource (see `kubeclient.manager.written`)."""
        return Written(self.ctx.informers.informer(gvr))

    async def _worker(self) -> None:
        while True:
            key = await self.queue.get()
            await self.ctx.wait_leading()
            began = self.clock.monotonic()
            try:
                again = await self.sync(key)
            except errors.StatusError as error:
                self._retry(key, error)
            except (ConnectionFailed, TimeoutError, TryAgain) as error:
                self._retry(key, error)
            except Exception:
                self.log.exception("sync failed", extra={"key": key})
                self.queue.add_rate_limited(key)
            else:
                self.queue.forget(key)
                if again is not None:
                    self.queue.add_after(key, began + again - self.clock.monotonic())
            finally:
                self.queue.done(key)
            await asyncio.sleep(0)  # neither the queue nor the sync may have waited for anything

    def _retry(self, key: str, error: Exception) -> None:
        conflict = isinstance(error, errors.StatusError) and errors.is_conflict(error)
        level = logging.DEBUG if conflict else logging.WARNING
        self.log.log(level, "trying again: %s", error, extra={"key": key})
        self.queue.add_rate_limited(key)


class Periodic(Loop[OptionsT]):
    """A controller that checks everything every `period` seconds, and at once after `wake`."""

    def __init__(self, ctx: Context[OptionsT], *, period: float, component: str = "") -> None:
        super().__init__(ctx, component=component)
        self.period = period
        self._wake = asyncio.Event()

    def wake(self, *_: Object) -> None:
        """Start the next pass at once. It can be used as an informer's handler."""
        self._wake.set()

    @abc.abstractmethod
    async def step(self) -> None:
        """One pass over everything. Errors are logged, and the next period tries again."""

    async def run(self) -> None:
        while True:
            await self.ctx.wait_leading()
            self._wake.clear()
            try:
                await self.step()
            except (errors.StatusError, ConnectionFailed, TimeoutError, TryAgain) as error:
                self.log.warning("pass failed: %s", error, extra={"next": f"{self.period:g}s"})
            except Exception:
                self.log.exception("pass failed", extra={"next": f"{self.period:g}s"})
            timer = self.clock.call_later(self.period, self._wake.set)
            try:
                await self._wake.wait()
            finally:
                timer.cancel()


async def run_controllers(
    client: RestClient,
    options: OptionsT,
    builders: Sequence[Callable[[Context[OptionsT]], Runnable]],
    accounts: Mapping[str, RestClient] | None = None,
    fence: Fence | None = None,
) -> None:
    """Run controllers on shared informers. The first that fails stops all of them, and the process."""
    informers = InformerFactory(client)
    recorders: dict[str, EventRecorder] = {}

    def recorder(component: str) -> EventRecorder:
        return recorders.setdefault(component, EventRecorder(client, component))

    ctx = Context(client, informers, RealClock(), options, recorder, accounts or {}, fence)
    parts = [informers.part() for _ in builders]
    controllers = [build(replace(ctx, informers=own)) for build, own in zip(builders, parts, strict=True)]
    async with asyncio.TaskGroup() as group:
        group.create_task(informers.run(), name="informers")
        for component, each in recorders.items():
            group.create_task(each.run(), name=f"events/{component}")
        log.info("starting", extra={"controllers": len(controllers)})
        for controller, own in zip(controllers, parts, strict=True):
            group.create_task(_named(controller, own), name=controller.name)


async def _named(controller: Runnable, informers: InformerFactory) -> None:
    """Run a controller once its own informers have synced. A resource that fails does not hold the others."""
    await informers.until_synced(controller.name)
    try:
        await controller.run()
    except Exception:
        log.exception("controller stopped", extra={"controller": controller.name})
        raise


async def ignore_not_found(call: Awaitable[T]) -> T | None:
    """The result, or None when the object does not exist (for example a delete repeated after a crash)."""
    try:
        return await call
    except errors.StatusError as error:
        if errors.is_not_found(error):
            return None
        raise


def _old_and_new(handle: Callable[[Object], None]) -> Callable[[Object, Object], None]:
    def on_update(old: Object, new: Object) -> None:
        if o.labels(old) != o.labels(new) or o.owner_references(old) != o.owner_references(new):
            handle(old)
        handle(new)

    return on_update
