"""Ownership of tasks: a daemon's main coroutine, background tasks, loops and deadlines."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import os
import signal
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from concurrent.futures import ThreadPoolExecutor
from types import TracebackType
from typing import Any

import uvloop

from componentbase import stacks, tracing
from componentbase.backoff import Backoff
from componentbase.clock import Clock, RealClock, until_beat
from componentbase.failures import explain, is_unforeseen
from componentbase.orderedset import OrderedSet

log = logging.getLogger(__name__)

SHUTDOWN_GRACE = 30.0
"""Seconds that a shutdown may take after SIGTERM. Then the daemon logs the tasks that still run, and exits
with 1.
"""

loop_factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
"""Makes a daemon's event loop. `virtualtime.install` replaces it."""


class Exit(Exception):
    """Terminates a daemon for a foreseen cause, which is logged without a traceback."""


def collect_garbage_rarely() -> None:
    """For a daemon that decodes many objects. They stay for long, or go without the collector's help.

    By default it looks for cycles after every 700 new dicts and lists, and one pod has dozens.
    """
    gc.set_threshold(10_000, 20, 20)


def run(main: Callable[[], Awaitable[None]], *, shutdown_grace: float = SHUTDOWN_GRACE) -> int:
    """Run a daemon on uvloop until `main` returns or fails, or SIGTERM or SIGINT cancels it.

    Returns the exit status: 0 after a return or a signal, 1 after an exception, which is logged. A second
    signal, or a shutdown longer than `shutdown_grace` seconds, terminates the process at once.
    """
    with asyncio.Runner(loop_factory=loop_factory) as runner:
        loop = runner.get_loop()
        loop.set_exception_handler(_log_loop_error)
        with stacks.dump_on_sigquit(loop), stacks.Watchdog(loop):
            status = runner.run(_supervise(main, shutdown_grace))
    tracing.shut_down()
    return status


def _log_loop_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log an exception that the event loop has caught, except for one harmless race in uvloop.

    If a connection attempt is cancelled just as its TLS handshake completes, uvloop closes the socket, and
    then tries to write the end of the handshake to it.
    """
    is_from_tls = context["message"] == "Fatal error on SSL protocol"
    if is_from_tls and str(context.get("exception")).endswith("the handler is closed"):
        log.debug("a TLS connection was closed before its last write")
    else:
        loop.default_exception_handler(context)


async def _supervise(main: Callable[[], Awaitable[None]], grace: float) -> int:
    loop = asyncio.get_running_loop()
    task = asyncio.current_task()
    assert task is not None
    signalled: list[str] = []

    def on_signal(name: str) -> None:
        if signalled:
            log.error("second signal during shutdown, exiting at once", extra={"signal": name})
            os._exit(1)
        signalled.append(name)
        log.info("shutting down", extra={"signal": name})
        loop.call_later(grace, _give_up, grace)
        task.cancel()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, on_signal, number.name)
    try:
        await main()
    except asyncio.CancelledError:
        if not signalled:
            raise
    except Exception as error:
        _log_failure(error)
        return 1
    finally:
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.remove_signal_handler(number)
    return 0


def _give_up(grace: float) -> None:
    for task in asyncio.all_tasks():
        frames = task.get_stack(limit=1)
        where = f"{frames[-1].f_code.co_filename}:{frames[-1].f_lineno}" if frames else "?"
        log.error("still running after the shutdown grace", extra={"task": task.get_name(), "at": where})
    log.error("shutdown took too long", extra={"seconds": grace})
    os._exit(1)


def _log_failure(error: BaseException) -> None:
    """Log each exception of a group by itself, since they name the cause.

    A problem that the user can fix, such as an unusable file or address, gets one line without a traceback.
    """
    if isinstance(error, BaseExceptionGroup):
        for each in error.exceptions:
            _log_failure(each)
        return
    if isinstance(error, Exit):
        log.error("%s: %s", type(error).__name__, error)
    elif (message := explain(error)) is not None:
        log.error("%s", message, exc_info=error if log.isEnabledFor(logging.DEBUG) else None)
    else:
        log.error("%s: %s", type(error).__name__, error, exc_info=error)


@contextlib.asynccontextmanager
async def deadline(seconds: float, what: str) -> AsyncIterator[None]:
    """Limit the time of a block. Raises TimeoutError that names `what`."""
    try:
        async with asyncio.timeout(seconds) as scope:
            yield
    except TimeoutError as error:
        if scope.expired():
            raise TimeoutError(f"{what}: no result within {seconds:g}s") from error
        raise


async def wait_at_most(seconds: float | None, event: asyncio.Event) -> None:
    """Wait until the event is set or the time is over. None means no limit."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


def threads(count: int, name: str) -> ThreadPoolExecutor:
    """A pool whose threads already run, since the machine may refuse new ones later. Raises OSError."""
    pool = ThreadPoolExecutor(count, thread_name_prefix=name)
    together = threading.Barrier(count)
    try:
        started = [pool.submit(together.wait) for _ in range(count)]
    except RuntimeError as error:
        together.abort()
        pool.shutdown(wait=False)
        raise OSError(f"{name}: {error}") from error
    for each in started:
        each.result()
    return pool


async def finish(pool: ThreadPoolExecutor, then: Callable[[], None]) -> None:
    """Stop a pool, and call `then` once its last job has finished, even if this wait is cancelled."""
    try:
        await asyncio.to_thread(pool.shutdown)
    finally:
        pool.shutdown()  # waits only after a cancellation
        then()


def spawn(
    group: asyncio.TaskGroup | None, work: Coroutine[Any, Any, None], name: str
) -> asyncio.Task[None] | None:
    """Start a task from a callback. If the group is absent or already stopping, `work` is closed instead."""
    try:
        if group is not None:
            return group.create_task(work, name=name)
    except RuntimeError:
        pass  # only this shows that the group is stopping
    work.close()
    return None


async def all_of(works: Iterable[Coroutine[Any, Any, None]]) -> None:
    """Run coroutines concurrently. The first failure cancels the others, and is raised by itself."""
    try:
        async with asyncio.TaskGroup() as group:
            for work in works:
                group.create_task(work)
    except BaseExceptionGroup as failures:
        raise failures.exceptions[0] from None


async def until_one_returns(*works: Coroutine[Any, Any, object]) -> None:
    """Run coroutines concurrently until one returns, and cancel the others. Raises errors as a group.

    A coroutine that stops its task group by an exception would leave objects for the garbage collector.
    """
    async with asyncio.TaskGroup() as group:
        running = [group.create_task(work) for work in works]
        await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
        for task in running:
            task.cancel()


async def failure_of(work: Callable[[], Awaitable[object]]) -> Exception | None:
    """Run `work`, and return the exception that it raised, if any. Use it in loops that retry.

    Work that is cancelled can raise another error instead of CancelledError, from its clean-up or from a task
    group, and a loop that catches that error would never stop. So the work runs in a task of its own. If the
    caller is cancelled, this logs the work's error and raises CancelledError.
    """
    failures: list[Exception] = []

    async def catching() -> None:
        try:
            await work()
        except Exception as error:
            failures.append(error)

    caller = asyncio.current_task()
    assert caller is not None
    try:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(catching(), name=caller.get_name())
    except asyncio.CancelledError:
        if failures:
            _log_late_failure(caller.get_name(), failures.pop())
        raise
    task.result()  # raises if only the work was cancelled
    return failures.pop() if failures else None


def _log_late_failure(name: str, error: Exception) -> None:
    bug = error if is_unforeseen(error) else None
    log.warning("%s failed while it was stopping: %s", name, error, exc_info=bug)


async def forever(
    name: str,
    step: Callable[[], Awaitable[None]],
    interval: float,
    *,
    jitter: float = 0.0,
    on_beat: bool = False,
    backoff: Backoff | None = None,
    clock: Clock | None = None,
    rng: Callable[[], float] | None = None,
) -> None:
    """Run `step` again and again, with `interval` seconds between, and up to `jitter` times more.

    With `on_beat`, steps begin at multiples of `interval` instead (see `until_beat`).

    If a step fails, this is logged, and the delay of `backoff` is used instead. A
    failure never stops the loop.
    """
    clock = clock or RealClock()
    waits = Backoff(max(interval, 1e-3), max(interval, 1e-3), 1.0, jitter, rng)
    backoff = backoff or Backoff(min(1.0, max(interval, 0.01)), max(30.0, interval), rng=rng)
    while True:
        if (error := await failure_of(step)) is not None:
            delay = backoff.next()
            fields = {"retry": f"{delay:.1f}s"}
            bug = error if is_unforeseen(error) else None
            level = logging.ERROR if bug else logging.WARNING
            log.log(level, "%s failed: %s: %s", name, type(error).__name__, error, extra=fields, exc_info=bug)
            del error, bug  # their tracebacks would keep the step's objects during the delay
        else:
            backoff.reset()
            delay = waits.next() if interval > 0 else 0.0
            if on_beat and interval > 0:
                delay = until_beat(clock.monotonic(), interval)
        await clock.sleep(delay)


class Background:
    """Tasks of one owner. A failure is logged, and the other tasks go on.

    Use it as an asynchronous context manager. At its end, running tasks are cancelled and awaited.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._group = asyncio.TaskGroup()
        self._tasks: OrderedSet[asyncio.Task[None]] = OrderedSet()

    async def __aenter__(self) -> Background:
        await self._group.__aenter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.cancel()
        await self._group.__aexit__(kind, error, trace)

    def spawn(self, name: str, work: Coroutine[Any, Any, object]) -> asyncio.Task[None]:
        """Start `work`. Raises RuntimeError if the owner is stopping. Work that never begins is closed."""
        guarded = self._guard(name, work)
        try:
            task = self._group.create_task(guarded, name=f"{self._name}/{name}")
        except RuntimeError:
            guarded.close()
            work.close()
            raise
        task.add_done_callback(lambda _: work.close())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def cancel(self) -> None:
        for task in list(self._tasks):
            task.cancel()

    def __len__(self) -> int:
        return len(self._tasks)

    async def _guard(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        try:
            await work
        except Exception as error:
            log.error("%s/%s failed: %s", self._name, name, error, exc_info=error)
