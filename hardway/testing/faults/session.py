"""The fault proxy's state for one client: its faults, open watches and recorded requests."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from hardway.testing.faults.rules import AFTER, Armed, Fault, Request, first_taker

KEPT = 100_000  # the maximum number of requests kept in the journal
MAX_FAULTS = 1000
RESTART_SECONDS = 1.0


@dataclass(slots=True, eq=False)
class Watch:
    request: Request
    ending: str = ""
    """Set to `end` or `expire` when a fault ends the watch."""
    held: bool = False


@dataclass(slots=True, eq=False)
class Pause:
    """A period during which a fault delays watch events or makes the API server unreachable."""

    armed: Armed
    until: float
    target: str = ""
    """The resource of the request that triggered the pause, if any."""

    @property
    def lasts(self) -> bool:
        return not self.armed.lifted and time.monotonic() < self.until

    def holds(self, watch: Watch) -> bool:
        same = self.target == watch.request.target if self.target else self.armed.fault.covers(watch.request)
        return self.lasts and same


class Session:
    """Tracks one client's faults, and decides which of them to inject into each request and watch."""

    def __init__(self) -> None:
        self.faults: list[Armed] = []
        self.watches: set[Watch] = set()
        self.connections = 0
        self.writing = 0
        """The number of write requests in flight."""
        self.epoch = 0
        """A counter that is incremented to close all of the client's connections."""
        self.crashed = self.closed = False
        self._journal: deque[Request] = deque(maxlen=KEPT)
        self.recorded = 0
        self._holds: list[Pause] = []
        self._away: Pause | None = None
        self._forgotten: set[str] = set()  # resources whose watches cannot resume after a restart
        self._changed = asyncio.Event()

    async def until(self, wanted: Callable[[], object]) -> None:
        while not wanted():
            await self._changed.wait()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    def add(self, fault: Fault) -> int:
        """Activate a fault and return its number. Raises ValueError if the client has too many faults."""
        if len(self.faults) >= MAX_FAULTS:
            raise ValueError(f"a client can have at most {MAX_FAULTS} faults")
        self.faults.append(armed := Armed(fault))
        if fault.at_once and fault.do == "hold":
            self._holds.append(self._pause(armed, math.inf))
        elif fault.at_once:
            armed.matched += self.connections
            self._restart(armed)
        elif fault.do in ("end", "expire"):
            for watch in self.watches:
                self._end([armed], watch)
        return len(self.faults) - 1

    def lift(self, faults: list[Armed]) -> None:
        for armed in faults:
            armed.lifted = True
        self._notify()

    def unmatched(self) -> list[str]:
        return [str(each.fault) for each in self.faults if not each.matched]

    def record(self, request: Request) -> None:
        request.time = time.time()
        self._journal.append(request)
        self.recorded += 1

    def requests(self, start: int) -> list[Request]:
        """Return the recorded requests from index `start` on, in the order in which they were answered."""
        return [*itertools.islice(reversed(self._journal), max(0, self.recorded - start))][::-1]

    @property
    def busy(self) -> bool:
        """Return True while a write is in flight, or a crash, API restart or watch delay is in progress."""
        away = self._away is not None and self._away.lasts
        return bool(self.writing or self.crashed or away or any(watch.held for watch in self.watches))

    def admits(self) -> bool:
        """Return True if new connections are accepted, or False during a simulated API server restart."""
        if self._away is None or not self._away.lasts:
            return True
        self._away.armed.matched += 1
        return False

    async def before(self, request: Request) -> int | None:
        """Inject the faults that apply before a request is forwarded.

        Returns the HTTP status to reject the request with, or None to forward it.
        """
        await self.until(lambda: not self.crashed)
        if request.verb == "list":
            self._forgotten.discard(request.target)
        if delay := first_taker(self.faults, ("delay",), request):
            _hit(delay, request)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay.fault.seconds):
                    await self.until(lambda: delay.lifted)
        if armed := first_taker(self.faults, ("hold",), request):
            _mark(armed, request)
            self._holds.append(self._pause(armed, math.inf, request.target.partition("/")[0]))
        if armed := first_taker(self.faults, ("answer",), request):
            _hit(armed, request)
            return armed.fault.status
        return None

    def after(self, request: Request) -> bool:
        """Inject the faults that apply after a successful request.

        Return False if the response must be dropped.
        """
        if request.status >= 400 or (armed := first_taker(self.faults, AFTER, request)) is None:
            return True
        _hit(armed, request)
        if armed.fault.do == "restart":
            self._restart(armed)
        elif armed.fault.do == "crash":
            self.crashed = True
            self._notify()
        return False

    def opened(self, watch: Watch, version: str) -> None:
        """Register a new watch that starts at resourceVersion `version`, and end it if a fault applies."""
        self.watches.add(watch)
        if watch.request.target in self._forgotten and version not in ("", "0"):
            watch.ending = "expire"
        self._forgotten.discard(watch.request.target)
        self._end(self.faults, watch)

    async def release(self, watch: Watch) -> None:
        """Wait until no fault is delaying this watch's events."""
        self._holds = [each for each in self._holds if each.lasts]
        for each in self._holds:
            each.armed.matched += each.holds(watch)
        watch.held = True
        await self.until(lambda: not self.crashed and not any(each.holds(watch) for each in self._holds))
        watch.held = False

    def cut(self) -> None:
        """Close all of the client's connections, and clear the crashed state so that it can reconnect."""
        self.epoch += 1
        self.crashed = False
        self._notify()

    def close(self) -> None:
        self.closed = True
        self._journal.clear()
        self.cut()

    def _end(self, faults: list[Armed], watch: Watch) -> None:
        if not watch.ending and (armed := first_taker(faults, ("end", "expire"), watch.request)):
            _hit(armed, watch.request)
            watch.ending = armed.fault.do
            self._notify()

    def _restart(self, armed: Armed) -> None:
        self._away = self._pause(armed, RESTART_SECONDS)
        self._forgotten |= {watch.request.target for watch in self.watches}
        self.cut()

    def _pause(self, armed: Armed, default: float, target: str = "") -> Pause:
        seconds = default if armed.fault.seconds is None else armed.fault.seconds
        if seconds < math.inf:  # a timer may fire a little early
            asyncio.get_running_loop().call_later(seconds + 0.01, self._notify)
        return Pause(armed, time.monotonic() + seconds, target)


def _mark(armed: Armed, request: Request) -> None:
    request.fault = f"{request.fault}, {armed.fault.do}".removeprefix(", ")


def _hit(armed: Armed, request: Request) -> None:
    armed.matched += 1
    _mark(armed, request)
