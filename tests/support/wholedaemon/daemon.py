"""Runs a daemon's `main` together with a test's coroutine, and stops it with SIGTERM."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import inspect
import re
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from componentbase import tasks, virtualtime
from componentbase.flags import Flags
from kubeclient import transport
from tests.support.wholedaemon.api import Api
from tests.support.wholedaemon.files import Files

Scenario = Callable[[], Awaitable[object]]
REAL_SECONDS = 100.0  # only a failing test needs them


class Daemon:
    """Each run has the flags in `flags`, and then its own. The API keeps its objects between runs."""

    def __init__(self, main: Callable[[list[str]], int], folder: Path) -> None:
        self._main = main
        self.files, self.api = Files(folder), Api()
        self.flags: list[str] = []
        self.epoch = time.time() + 60  # where the virtual time begins; certificates are valid by then
        self.add_work: Callable[[str], object] | None = None  # creates an object that the daemon must act on

    @property
    def log(self) -> str:
        """The standard error of the last run, so far."""
        return (self.files.folder / "stderr").read_text()

    async def ready(self) -> None:
        """Wait for the end of the start, if the daemon shows it."""

    def run(self, scenario: Scenario, *flags: str, real_time: bool = False) -> None:
        """Run the daemon until `scenario` returns. It must then exit with 0.

        Time is virtual and begins at 0. Use `real_time` if the test needs sockets or threads, but no timer.
        """
        status, has_returned = self._run(scenario, flags, real_time)
        assert (status, has_returned) == (0, True), self.log[-3000:]

    def run_for(self, seconds: float, *flags: str) -> None:
        self.run(lambda: asyncio.sleep(seconds), *flags)

    def exit_status(self, *flags: str, scenario: Scenario | None = None, real_time: bool = False) -> int:
        """Run a daemon that must exit by itself, before `scenario` returns."""
        status, has_returned = self._run(scenario or (lambda: asyncio.sleep(60)), flags, real_time)
        assert not has_returned, f"the daemon did not exit:\n{self.log[-3000:]}"
        return status

    def _run(self, scenario: Scenario, flags: Sequence[str], real_time: bool) -> tuple[int, bool]:
        clock, started = virtualtime.VirtualClock(self.epoch), list[asyncio.Task[None]]()

        async def play() -> None:
            await asyncio.sleep(0)  # the daemon sets its signal handlers first
            try:
                async with asyncio.timeout(REAL_SECONDS if real_time else None):
                    await scenario()
                await _settle(clock, real_time)
            finally:
                if callable(signal.getsignal(signal.SIGTERM)):  # otherwise the daemon has exited
                    signal.raise_signal(signal.SIGTERM)

        def make_loop() -> asyncio.AbstractEventLoop:
            # The guard against egress sees asyncio's sockets, and would not see those of uvloop.
            loop = asyncio.new_event_loop() if real_time else virtualtime.VirtualLoop(clock, REAL_SECONDS)
            self.api.wake_watches()  # its event must not belong to the loop of an earlier run
            started.append(loop.create_task(play(), name="scenario"))
            return loop

        with self._as_process(make_loop), contextlib.ExitStack() as stack:
            if not real_time:
                stack.enter_context(virtualtime.replace_time(clock))
            status = self._main([*self.flags, *flags])
        has_returned = bool(started) and not started[0].cancelled()
        if has_returned and (error := started[0].exception()):
            error.add_note(f"The daemon's log:\n{self.log[-3000:]}")
            raise error
        return status, has_returned

    @contextlib.contextmanager
    def _as_process(self, make_loop: Callable[[], asyncio.AbstractEventLoop]) -> Iterator[None]:
        """Give the daemon its event loop, API and stderr, and undo what it does to the garbage collector."""
        thresholds = gc.get_threshold()
        with (
            pytest.MonkeyPatch.context() as patch,
            (self.files.folder / "stderr").open("w", buffering=1) as log,
        ):
            patch.setattr(tasks, "loop_factory", make_loop)
            patch.setattr(transport, "open_transport", lambda *_: self.api)
            patch.setattr(sys, "stderr", log)
            patch.setattr(gc, "freeze", lambda: None)
            try:
                yield
            finally:
                gc.set_threshold(*thresholds)


async def _settle(clock: virtualtime.VirtualClock, real_time: bool) -> None:
    """Let the daemon finish what it can. asyncio leaks a socket whose set-up is cancelled."""
    for _ in range(100):
        await asyncio.sleep(0)
    if not real_time:
        await clock.settle()


def untested(flags: Flags, file: str, *others: Any, elsewhere: Mapping[str, str] | None = None) -> set[str]:
    """The working flags that a file of tests does not mention. The parser handles ignored and refused flags.

    `others` are further files or functions. `elsewhere` has files of which only the given flags count.
    """
    folder = Path(file).parent
    tested = _flags_in(Path(file).read_text())
    for each in others:
        tested |= _flags_in(inspect.getsource(each) if callable(each) else (folder / each).read_text())
    for other, names in (elsewhere or {}).items():
        tested |= set(names.split()) & _flags_in((folder / other).read_text())
    return {flag.name for flag in flags._all() if not flag.ignored and not flag.refused} - tested


def _flags_in(text: str) -> set[str]:
    return set(re.findall(r"--([\w-]+)", text))
