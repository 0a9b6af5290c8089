"""The virtual clock of the test daemons, which runs at real speed and which `put_forward` can advance.

To a daemon, a sudden jump looks as if all other components had been silent for a long time. Requests would
time out, and healthy nodes would become NotReady. To prevent that, `RunDirectory.put_forward` coordinates the
jump in three steps, using numbers in shared files:

1. The test increases `ahead`. Each daemon pauses its clock and waits for its open requests to finish.
2. The simulated nodes advance their clocks, renew their Leases, and confirm the new time.
3. The test sets `released`. The other daemons, which have seen the new Leases by now, advance and confirm.
"""

from __future__ import annotations

import asyncio
import math

from componentbase import virtualtime
from componentbase.clock import RealClock
from componentbase.virtualtime import Ready, Select, VirtualClock, real_monotonic, real_time
from hardway.testing.controlplane.files import API, JUMP_SECONDS, KUBELET, MOVED, RunDirectory
from kubeclient import requestmetrics

POLL_SECONDS = 0.005
BUSY_SECONDS = 5.0
"""How long a daemon waits for its open requests to finish, since other tests may keep it busy forever."""


class ForwardClock(VirtualClock):
    """A clock that runs at real speed and that tests can advance.

    It jumps only between iterations of the event loop, so code without an `await` never sees a jump.
    """

    def __init__(self, directory: RunDirectory, package: str) -> None:
        super().__init__()
        self._wanted = directory.ahead()
        self._released = self._wanted if package == KUBELET else directory.released()
        self._confirmed = directory.confirmed(package)
        self._ahead = self._wanted.read()
        self._stopped_at: float | None = None  # the machine's monotonic time
        self._busy_until = math.inf
        self._has_handler = False

    def monotonic(self) -> float:
        return (real_monotonic() if self._stopped_at is None else self._stopped_at) + self._ahead

    def now(self) -> float:
        return real_time() + self._ahead

    def wait(self, select: Select, timeout: float | None, longest_real_wait: float) -> Ready:
        if not self._has_handler:
            asyncio.get_running_loop().add_signal_handler(MOVED, lambda: None)  # only wakes up `select`
            self._has_handler = True
        if self._is_moving():
            timeout = POLL_SECONDS if timeout is None else min(timeout, POLL_SECONDS)
        began = real_monotonic()
        ready = select(timeout)
        if self._is_moving():
            is_idle = timeout != 0 and not ready and not requestmetrics.open_requests
            self._take_next_step(began, is_idle)
        return ready

    def _is_moving(self) -> bool:
        return self._confirmed.read() < self._wanted.read()

    def _take_next_step(self, now: float, is_idle: bool) -> None:
        """Take the next step of a clock jump: pause the clock, advance it, or confirm the new time."""
        wanted = self._wanted.read()
        may_go_on = is_idle or now > self._busy_until
        if self._ahead == wanted:
            if may_go_on:
                self._confirmed.write(wanted)
        elif self._stopped_at is None:
            self._stopped_at = now
            self._busy_until = now + BUSY_SECONDS
        # The wait is limited, because the test process may have died.
        elif self._released.read() < wanted and now < self._stopped_at + JUMP_SECONDS:
            self._busy_until = now + BUSY_SECONDS
        elif may_go_on:
            self._ahead = wanted
            self._stopped_at = None
            self._busy_until = now + BUSY_SECONDS


def follow(directory: RunDirectory, package: str) -> None:
    """Install a clock in this process that `put_forward` can advance. Call it before importing the daemon."""
    if package not in API:
        virtualtime.install(ForwardClock(directory, package))
        return
    # In the API server and etcd, only the timestamps in objects advance. Their deadlines apply to requests,
    # tokens and certificates, which the program under test measures with the real clock.
    ahead = directory.ahead()
    RealClock.now = lambda _: real_time() + ahead.read()  # type: ignore[method-assign,assignment]
