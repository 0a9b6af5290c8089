"""A wrapped command gets each signal once, and its wrapper waits for its teardown."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable

import pytest

from deploy import ROOT

pytestmark = pytest.mark.medium

# It prints the signals that it gets. SIGQUIT ends it, once no other one is pending.
COMMAND = """
import os, signal, sys
numbers = {signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
if "own-group" in sys.argv:
    os.setpgid(0, 0)
print("running", flush=True)
while (got := signal.sigtimedwait(numbers, 60)) and got.si_signo != signal.SIGQUIT:
    print(signal.Signals(got.si_signo).name, flush=True)
sys.exit(1 if signal.sigpending() else 7)
"""
NESTED = """
import signal, subprocess, sys
from componentbase.forwarder import Forwarder
def inner():
    with Forwarder() as forwarder:
        if "early" in sys.argv:
            signal.raise_signal(signal.SIGTERM)
        return forwarder.wait(subprocess.Popen(sys.argv[1:]))
with Forwarder(is_shell="shell" in sys.argv) as forwarder:
    sys.exit(forwarder.fork(inner))
"""


@pytest.mark.parametrize(
    "wrapper",
    [
        pytest.param(["-S", "-c", NESTED], id="nested"),
        pytest.param(["-m", "hardway", "api", "--"], id="api", marks=pytest.mark.slow),
    ],
)
@pytest.mark.parametrize("send", [os.kill, os.killpg])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_arrives_once(
    wrapper: list[str], send: Callable[[int, int], None], number: signal.Signals
) -> None:
    assert received(wrapper, send, number) == [number.name]


def test_a_command_in_its_own_group_gets_the_signal_of_ours() -> None:
    assert received(["-S", "-c", NESTED], os.killpg, signal.SIGHUP, "own-group") == ["SIGHUP"]


def test_a_shell_is_hung_up() -> None:
    assert received(["-S", "-c", NESTED], os.kill, signal.SIGTERM, "shell") == ["SIGHUP"]


def test_a_signal_before_the_start_is_not_lost() -> None:
    argv = [sys.executable, "-S", "-c", NESTED, "sh", "-c", "exec sleep 60", "early"]
    assert subprocess.call(argv, cwd=ROOT) == 128 + signal.SIGTERM


def received(wrapper: list[str], send: Callable[[int, int], None], number: int, *words: str) -> list[str]:
    argv = [sys.executable, *wrapper, sys.executable, "-S", "-c", COMMAND, *words]
    with subprocess.Popen(argv, cwd=ROOT, stdout=subprocess.PIPE, text=True, process_group=0) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "running\n"
        send(process.pid, number)
        first = process.stdout.readline()
        process.send_signal(signal.SIGQUIT)
        assert process.wait() == 7
        return (first + process.stdout.read()).split()
