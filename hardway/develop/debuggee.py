"""The program that `hardway debug` starts on a host, which sets up the debugger and runs the daemon.

Its arguments are the debugpy port (0 for pdb), the process name, the daemon's package, and the daemon's
flags.
"""

from __future__ import annotations

import asyncio
import os
import pdb
import sys
from collections.abc import Callable
from typing import NoReturn

from componentbase import virtualtime
from deploy.system import proctitle

TICK = 0.05
LONGEST_STEP = 0.1


class BreakpointClock(virtualtime.VirtualClock):
    """A monotonic clock that pauses while the daemon is at a breakpoint. Any thread may read it.

    With the real clock, all deadlines would expire during a pause and cancel the request that the user is
    debugging. Debuggers do not report their pauses, but every pause blocks the event loop. This clock
    therefore wakes the loop at least once per TICK, and never advances more than LONGEST_STEP beyond the last
    loop iteration.
    """

    def __init__(self, real: Callable[[], float] = virtualtime.real_monotonic) -> None:
        super().__init__()
        self._real = real
        self._last_turn = (0.0, 0.0)  # the last loop iteration, by the real clock and by this clock
        self._loop: asyncio.AbstractEventLoop | None = None

    def monotonic(self) -> float:
        real_then, shown_then = self._last_turn
        passed = self._real() - real_then
        if self._loop is not None and self._loop.is_running():
            passed = min(passed, LONGEST_STEP)
        return shown_then + passed

    def now(self) -> float:
        """Return the real wall-clock time, because the rest of the cluster reads this daemon's timestamps."""
        return virtualtime.real_time()

    def wait(
        self, select: virtualtime.Select, timeout: float | None, longest_real_wait: float
    ) -> virtualtime.Ready:
        self._last_turn = (self._real(), self.monotonic())
        self._loop = asyncio.get_running_loop()
        return select(TICK if timeout is None else min(timeout, TICK))


class Debugger(pdb.Pdb):
    """A pdb whose `quit` exits the process. Plain pdb raises an exception, which a daemon would survive."""

    def do_quit(self, arg: str) -> NoReturn:
        """Stop the daemon, and hand its work back to the cluster's regular instances."""
        print(flush=True)
        os._exit(0)

    do_q = do_exit = do_EOF = do_quit


def _enter_pdb() -> None:
    Debugger(nosigint=True).set_trace(sys._getframe(1))  # Ctrl-C should still stop the daemon


def _wait_for_editor(port: int) -> None:
    import debugpy

    debugpy.configure(subProcess=False)  # a kubelet's children are containers
    debugpy.listen(("127.0.0.1", port))
    print(f"Waiting for your editor to attach to 127.0.0.1:{port}.", flush=True)
    debugpy.wait_for_client()


def main(port: str, name: str, package: str, *flags: str) -> None:
    if int(port):
        _wait_for_editor(int(port))
    elif not os.environ.get("PYTHONBREAKPOINT"):  # it may name another debugger
        sys.breakpointhook = _enter_pdb
    virtualtime.install(BreakpointClock())
    proctitle.run(name, package, flags)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except KeyboardInterrupt:  # before the daemon has its own handler
        sys.exit(0)
