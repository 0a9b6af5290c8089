"""Simulated hosts and processes. All processes share one thread, and `Machine.current` is the running one.

A killed process must run no more code, but Python cannot free a coroutine without running its `finally`
blocks. Those blocks therefore run as the dead process, where they have no effect: its loop gets no turns, its
sockets are closed, and `patches.py` rejects its file operations. The garbage collector runs in the same way,
and only between turns.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import errno
import gc
import itertools
import logging
import random
import sys
import traceback
import warnings
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any, Final

from hardway.simulation.machine.disk import Disk
from hardway.simulation.machine.files import Files
from hardway.simulation.machine.loop import ProcessClock
from hardway.simulation.machine.network import Network
from hardway.simulation.machine.socketloop import SocketLoop
from hardway.simulation.machine.tcp import Socket
from hardway.simulation.machine.timeline import Timeline
from hardway.simulation.machine.tls import Handshakes

USER: Final = "user"
"""The name of the host and the process that run the simulation's main function."""
USER_ADDRESS: Final = "192.0.2.1"
USER_EXTRA_CHECKS: Final = 30  # the user's process checks a whole history in one turn
MAX_TURNS_WITHOUT_REST: Final = 50_000
TURNS_PER_COLLECTION: Final = 10_000
TURNS_PER_FULL_COLLECTION: Final = 150_000


class Stuck(Exception):
    """Raised when a simulated process is in an infinite loop. The message contains its stack trace."""


@dataclass(eq=False)
class Host:
    name: str
    disk: Disk
    clock_skew: float = 0.0
    boots: int = 1
    processes: list[Process] = field(default_factory=list)


class Process:
    """A simulated process. `state` holds what a real process would keep in global variables."""

    def __init__(self, machine: Machine, host: Host, unit: str) -> None:
        self._machine = machine
        self.host = host
        self.unit = unit
        self.pid = next(machine.pids)
        self.state: dict[object, Any] = {}
        self.log_level = logging.INFO
        self.failure: BaseException | None = None
        self.died_while_ahead = False
        self.entropy = machine.timeline.random(f"entropy of {self.pid}")
        self.clock = ProcessClock(machine.timeline, lambda: host.clock_skew)
        self.files = Files(host.disk, self.clock)
        order = machine.timeline.random(f"order of {self.pid}")
        self.loop = SocketLoop(machine.timeline, self.clock, order, partial(machine.give_turn, self))
        self.loop.join_network(machine.network, machine.handshakes, host.name, unit)
        host.processes.append(self)

    def __str__(self) -> str:
        return f"{self.host.name}/{self.unit}"

    @property
    def alive(self) -> bool:
        return not self.loop.dead

    @property
    def is_ahead(self) -> bool:
        """Return True if a blocking call has moved the process's clock ahead of the timeline."""
        return self.clock.blocked_until > self._machine.timeline.now

    def start[T](self, main: Callable[[], Awaitable[T]]) -> asyncio.Task[T]:
        async def call_main() -> T:
            return await main()

        return self.loop.create_task(call_main(), name=str(self), context=contextvars.Context())

    def pause(self) -> None:
        self.loop.paused = True

    def resume(self) -> None:
        if self.alive:
            self.loop.paused = False
            self.loop.wake()

    def send_signal(self, number: int) -> bool:
        """Schedule the process's handler for a signal. Returns False if it has no handler."""
        handler = self.loop.signal_handlers.get(number)
        if handler is not None:
            self.loop.call_soon(handler)
        return handler is not None

    def kill(self) -> None:
        if not self.alive:
            return
        self.loop.dead = True
        self.died_while_ahead = self.is_ahead
        self.pause()
        self.host.processes.remove(self)
        self._close_sockets()
        self.files.close_all()
        self.host.disk.finish_calls(self.clock)
        self._machine.dead.append(self)

    def _close_sockets(self) -> None:
        for sock in list(self.loop.sockets.values()):
            sock.close()

    def free(self) -> None:
        """Close the coroutines of a dead process and release its state."""
        self.loop.set_exception_handler(lambda *_: None)
        for task in list(self.loop.tasks):
            coroutine: Any = task.get_coro()
            # Each attempt runs the coroutine up to the next `await` in a `finally` block.
            for _ in range(100):
                with contextlib.suppress(Exception, asyncio.CancelledError, BaseExceptionGroup):
                    coroutine.close()
                    break
        self._close_sockets()
        self.loop.discard_work()
        self.state.clear()
        self.failure = None


class Machine:
    """Runs all simulated processes in one thread. Use it inside `patches.applied`.

    The hosts keep their files under `folder`.
    """

    def __init__(self, seed: int, folder: Path) -> None:
        self.folder = folder
        self.timeline = Timeline(seed)
        self.network = Network(self.timeline)
        self.handshakes = Handshakes()
        self.hosts: dict[str, Host] = {}
        self.pids = itertools.count(100)
        self.dead: list[Process] = []  # killed, and not yet freed
        self.after_death: list[Callable[[], None]] = []
        self.turns = 0
        self._turns_at_last_check = -1
        self._failed_checks = 0
        self._failure: BaseException | None = None
        self.user = Process(self, self.add_host(USER, USER_ADDRESS), USER)
        self.current = self.user
        self._collector = Process(self, self.user.host, "garbage collector")
        self._collector.kill()

    def add_host(self, name: str, address: str) -> Host:
        self.network.addresses[name] = address
        self.hosts[name] = Host(name, Disk(self.timeline, self.folder / name))
        return self.hosts[name]

    def power_off(self, name: str) -> None:
        host = self.hosts[name]
        self.network.powered_off.add(name)
        for sock in list(self.network.sockets.values()):
            if sock.host == name and isinstance(sock, Socket):
                sock.fail(errno.ECONNRESET)
        host.disk.lose_power()
        for process in list(host.processes):
            process.kill()

    def power_on(self, name: str) -> None:
        self.network.powered_off.remove(name)
        self.hosts[name].boots += 1

    # -- running

    def run[T](self, main: Callable[[], Awaitable[T]]) -> T:
        """Run `main` as the user's process, then stop all processes and return its result.

        Raises Stuck if a process is in an infinite loop.
        """
        hooks = sys.get_asyncgen_hooks()
        self._switch_to(self.user)
        task = self.user.start(main)
        try:
            while not task.done() and self._failure is None:
                self.timeline.run_next()
                if self.dead:
                    self._free_dead()
        except SystemExit:
            if self._failure is None:
                raise
        finally:
            self._shut_down()
            asyncio._set_running_loop(None)
            sys.set_asyncgen_hooks(*hooks)
        if self._failure is not None:
            raise self._failure
        return task.result()

    def _shut_down(self) -> None:
        for host in self.hosts.values():
            for process in list(host.processes):
                process.kill()
            host.disk.sync_all()
        self._free_dead()
        with self._without_effects(self._collector):
            gc.collect()  # no finalizer of a daemon may run after the patches have ended

    def _switch_to(self, process: Process) -> None:
        self.current = process
        asyncio._set_running_loop(process.loop)
        sys.set_asyncgen_hooks(None, process.loop.close_generator)

    def give_turn(self, process: Process) -> None:
        if process is not self.current:
            self._switch_to(process)
        process.loop.run_turn()
        self.turns += 1
        if self.turns % TURNS_PER_COLLECTION == 0:
            self.collect_garbage(full=self.turns % TURNS_PER_FULL_COLLECTION == 0)
        if process.loop.turns_without_rest > MAX_TURNS_WITHOUT_REST:
            self._failure = Stuck(f"{process} never waits:\n{_stacks_of_ready_tasks(process)}")

    def call_as_user(self, callback: Callable[..., object], *arguments: object) -> None:
        """Call an observer with the user's clock and event loop.

        If it raises, the whole run fails instead of the current daemon.
        """
        before = self.current
        self._switch_to(self.user)
        try:
            callback(*arguments)
        except Exception as error:
            self._failure = error
        finally:
            self._switch_to(before)

    def check_progress(self, frame: FrameType | None) -> None:
        """End the run with Stuck if a process is still in the same turn as at the previous check."""
        self._failed_checks = self._failed_checks + 1 if self.turns == self._turns_at_last_check else 0
        if self._failed_checks > (USER_EXTRA_CHECKS if self.current is self.user else 0):
            stack = "".join(traceback.format_stack(frame, limit=20))
            self._failure = Stuck(f"{self.current} is in an endless loop:\n{stack}")
            raise SystemExit  # neither asyncio nor a daemon catches this
        self._turns_at_last_check = self.turns

    # -- freeing memory

    def _free_dead(self) -> None:
        while self.dead:
            process = self.dead.pop()
            with self._without_effects(process):
                process.free()
                for clean_up in self.after_death:
                    clean_up()

    def collect_garbage(self, *, full: bool = True) -> None:
        with self._without_effects(self._collector):
            # A finalizer that schedules work on a dead loop resurrects its objects, so a second pass frees
            # them.
            for generation in (2, 2) if full else (0,):
                gc.collect(generation)
                self._collector.free()

    @contextlib.contextmanager
    def _without_effects(self, dead: Process) -> Iterator[None]:
        before, hook, chance = self.current, sys.unraisablehook, random.getstate()
        self._switch_to(dead)
        sys.unraisablehook = lambda _: None
        try:
            with warnings.catch_warnings(action="ignore"):
                yield
        finally:
            random.setstate(chance)
            sys.unraisablehook = hook
            self._switch_to(before)


def _stacks_of_ready_tasks(process: Process) -> str:
    frames = []
    for task in process.loop.tasks:
        if getattr(task, "_fut_waiter", None) is not None:
            continue
        coroutine: Any = task.get_coro()
        while frame := getattr(coroutine, "cr_frame", None):
            frames.append((frame, frame.f_lineno))
            coroutine = coroutine.cr_await
    return "".join(traceback.StackSummary.extract(frames).format())
