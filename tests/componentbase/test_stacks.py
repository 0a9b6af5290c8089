"""A daemon shows where it hangs. Each test runs a process, since signals and stalls concern all of one."""

from __future__ import annotations

import subprocess
import sys

import pytest

from componentbase import stacks

pytestmark = pytest.mark.medium

PROGRAM = """
import asyncio, logging, os, pdb, signal, threading
from componentbase import log, stacks, tasks

log.setup("test")
stacks.STALL_SECONDS = 0.05
checked = threading.Event()
report = stacks.Watchdog._maybe_report

def report_only_the_test(watchdog):
    if not inside or checked.is_set():
        return False
    try:
        return report(watchdog)
    finally:
        checked.set()

stacks.Watchdog._maybe_report = report_only_the_test
inside = []

def spin():
    inside.append(True)
    while not checked.is_set():
        pass

def block():
    inside.append(True)
    checked.wait()

class Prompt(pdb.Pdb):
    def interaction(self, *_):
        block()
        self.set_continue()

async def innermost():
    await asyncio.Event().wait()

async def main():
    {}
    pass

raise SystemExit(tasks.run(main))
"""


def run(statement: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", PROGRAM.format(statement)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("function", ["spin", "block"])
def test_a_stall_is_logged_with_its_stack(function: str) -> None:
    logged = run(f"{function}()").stderr
    assert stacks.STALLED in logged and f"in {function}" in logged and stacks.RESUMED in logged


def test_a_breakpoint_is_no_stall() -> None:
    done = run("Prompt().set_trace()")
    assert (done.returncode, done.stderr) == (0, "")


def test_sigquit_prints_threads_and_waiting_tasks() -> None:
    done = run(
        "asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGQUIT); await innermost()"
    )
    assert done.returncode == 2
    assert "in innermost" in done.stderr and "Current thread" in done.stderr
