"""Runs each simulation in its own process, because a simulation patches its process permanently.

Workers are forked, so the daemons are imported only once. A worker keeps the terminal so that a debugger can
use it. Only the parent reacts to Ctrl-C, by killing its workers and removing their files.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable
from multiprocessing import connection
from typing import NoReturn

from componentbase import portable
from componentbase.interrupts import STOP_SIGNALS
from hardway.chaos.checks.record import Run, Simulated
from hardway.simulation.machine import internals
from hardway.simulation.plan import Plan


class Worker:
    """A child process that calls `work` and sends the result to its parent. The owner must call `close`."""

    def __init__(self, plan: Plan, work: Callable[[], Run]) -> None:
        internals.check()  # in the child, this error would be reported as a cluster failure
        self.plan = plan
        self._folder = tempfile.TemporaryDirectory(prefix="hardway-worker-")
        self._exit_code: int | None = None
        self.pipe, sending = connection.Pipe(duplex=False)
        sys.stdout.flush()  # otherwise both processes would write the buffered output
        self._pid = os.fork()
        if self._pid == 0:
            self._work_and_exit(work, sending)
        sending.close()

    def _work_and_exit(self, work: Callable[[], Run], sending: connection.Connection) -> NoReturn:
        exit_code = 1
        try:
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)
            portable.die_with_parent()
            tempfile.tempdir = self._folder.name
            run = work()
            sys.stdout.flush()
            sending.send(run)
            exit_code = 0
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(exit_code)

    def result(self) -> Run:
        """Wait for the run's record and return it. If the worker dies, the run is reported as broken."""
        try:
            run: Run = self.pipe.recv()
        except EOFError:
            run = Run(self.plan.scenario, self.plan.seed, simulated=Simulated(self.plan.options))
            run.broken = f"the simulator's process {_describe_exit(self._wait())}"
        return run

    def _wait(self) -> int:
        _, status = os.waitpid(self._pid, 0)
        self._exit_code = os.waitstatus_to_exitcode(status)
        return self._exit_code

    def close(self) -> None:
        """Kill the worker process if it is still running, and remove its temporary files."""
        if self._exit_code is None:
            os.kill(self._pid, signal.SIGKILL)
            self._wait()
        self.pipe.close()
        self._folder.cleanup()


def run(plan: Plan, work: Callable[[], Run]) -> Run:
    """Call `work` in a worker, and wait for its record."""
    with contextlib.closing(Worker(plan, work)) as worker:
        return worker.result()


def _describe_exit(code: int) -> str:
    if code < 0:
        return f"was killed by {signal.Signals(-code).name}"
    return f"exited with status {code}"


def finished(workers: Iterable[Worker], timeout: float) -> list[Worker]:
    """Wait up to `timeout` seconds until a worker has a result, and return all workers that have one."""
    by_pipe = {worker.pipe: worker for worker in workers}
    ready = connection.wait(by_pipe, timeout)
    return [worker for pipe, worker in by_pipe.items() if pipe in ready]
