"""Keeps one unit running on a simulated host, with the same restart delays as a real host's supervisor."""

from __future__ import annotations

import asyncio
import contextlib
import io
import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from deploy.hosts.restarts import FIRST_DELAY, LONGEST_DELAY, STABLE
from hardway.simulation.daemons import Flags, Installation
from hardway.simulation.machine.patches import Started
from hardway.simulation.machine.processes import Machine, Process


@dataclass(frozen=True, slots=True)
class Exit:
    """The event reported when a daemon exits on its own.

    `error` is the exception that ended it (the first one of a group), or None for exit status 0.
    """

    host: str
    unit: str
    error: BaseException | None


class Supervised:
    """A unit that is restarted whenever it exits. `process` is None while the unit is not running."""

    def __init__(
        self, machine: Machine, installation: Installation, unit: str, on_exit: Callable[[Exit], None]
    ) -> None:
        self._machine = machine
        self._timeline = machine.timeline
        self._installation = installation
        self._unit = unit
        self._on_exit = on_exit
        self._started_at = 0.0
        self._restart_delay = FIRST_DELAY
        self._terminating = False
        self.flags: Flags = {}
        self.enabled = True
        self.process: Process | None = None

    def start_if_wanted(self) -> None:
        host = self._installation.host
        if self.process is not None or not self.enabled or host.name in self._machine.network.powered_off:
            return
        self._started_at = self._timeline.now
        self._terminating = False
        self.process = Process(self._machine, host, self._unit)
        self.process.start(self._run)

    async def _run(self) -> None:
        process = self._machine.current
        try:
            await self._read_command_line()()
        except (Exception, asyncio.CancelledError) as error:
            process.failure = error
        if process.alive:
            if process.failure is not None or not self._terminating:
                self._on_exit(Exit(process.host.name, self._unit, process.failure))
            self._kill_if_current(process)

    def _read_command_line(self) -> Callable[[], Awaitable[int]]:
        """Run the daemon's `main` up to the start of its event loop, and return the coroutine function that
        the loop should run.

        Raises ValueError with the daemon's error output if it exits before that.
        """
        message = io.StringIO()
        try:
            with contextlib.redirect_stderr(message), contextlib.suppress(SystemExit):
                self._installation.run_main(self._unit, self.flags)
        except Started as started:
            return started.serve
        raise ValueError(message.getvalue().strip())

    def kill(self) -> None:
        if self.process is None:
            return
        self.process.kill()
        self.process = None
        if self._timeline.now - self._started_at >= STABLE:
            self._restart_delay = FIRST_DELAY
        self._timeline.call_later(self._restart_delay, self.start_if_wanted)
        self._restart_delay = min(2 * self._restart_delay, LONGEST_DELAY)

    def terminate(self) -> None:
        if self.process is None or self._terminating:
            return
        self._terminating = True
        has_handler = self.process.send_signal(signal.SIGTERM)
        grace = self._installation.units[self._unit].grace if has_handler else 0.0
        self._timeline.call_later(grace, self._kill_if_current, self.process)

    def _kill_if_current(self, process: Process) -> None:
        if process is self.process:
            self.kill()
