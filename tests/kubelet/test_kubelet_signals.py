"""Whether a signal has an effect on a process is predicted from /proc, and then compared with the kernel."""

import contextlib
import itertools
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubelet.linux import signals

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]
START = "import os, signal, sys, time; from signal import SIGTERM as TERM\n"
BLOCK = "signal.pthread_sigmask(signal.SIG_BLOCK, [TERM])"
READY = "print(flush=True)"
SLEEP = f"{READY}; time.sleep(600)"
CATCH = "signal.signal(TERM, lambda *_: os._exit(0))"


@contextlib.contextmanager
def container(program: str, *, is_init: bool = True) -> Iterator[tuple[int, subprocess.Popen[bytes]]]:
    """Run a program in its own mount namespace. Yields its pid, and its parent."""
    unshare = ["unshare", "--kill-child", *(["--pid"] if is_init else []), "unshare", "--mount"]
    command = [*unshare, sys.executable, "-I", "-S", "-c", START + program]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as parent:
        try:
            assert parent.stdout and parent.stdout.readline()
            yield int(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text()), parent
        finally:
            parent.kill()


@pytest.mark.parametrize(
    ("program", "is_init"),
    [
        (f"{CATCH}; {SLEEP}", True),
        (f"{BLOCK}; {READY}; signal.sigwaitinfo([TERM])", True),
        (f"{BLOCK}; {READY}\nwhile not signal.sigtimedwait([TERM], 0.0001): pass", True),
        (f"{BLOCK}; {READY}\nwhile TERM not in signal.sigpending(): time.sleep(0.01)", True),
        (SLEEP, False),
    ],
    ids=["handler", "sigwaitinfo", "sigtimedwait in a loop", "blocked, as for signalfd", "shared namespace"],
)
def test_a_signal_that_ends_the_process_is_never_taken_for_dropped(program: str, is_init: bool) -> None:
    with container(program, is_init=is_init) as (pid, parent):
        assert all(signals.has_effect(pid, signal.SIGTERM) for _ in range(3))
        os.kill(pid, signal.SIGTERM)
        parent.wait(10)


@pytest.mark.parametrize(
    ("program", "is_init"),
    [
        (SLEEP, True),
        (f"{READY}\nwhile True: pass", True),
        (f"signal.signal(TERM, signal.SIG_IGN); {SLEEP}", False),
    ],
    ids=["sleeping", "computing", "ignored"],
)
def test_a_dropped_signal_is_recognized(program: str, is_init: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        signals, "SAMPLES", 1000
    )  # on a busy machine, the process may have to wait for a core
    with container(program, is_init=is_init) as (pid, _):
        assert not signals.has_effect(pid, signal.SIGTERM)
        # Python has a handler for SIGINT.
        assert signals.has_effect(pid, signal.SIGINT) and signals.has_effect(pid, None)


def test_a_process_that_is_falling_asleep_at_the_first_sample_is_recognized(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The kernel counts the sleep at once, but names no function while the process is on a run queue."""
    fields = dict.fromkeys(("SigIgn", "SigCgt", "SigBlk", "TracerPid", "voluntary_ctxt_switches"), "0")
    waits = itertools.chain([""], itertools.repeat("hrtimer_nanosleep"))
    monkeypatch.setattr(signals, "PAUSE", 0)
    monkeypatch.setattr(
        signals, "_sample", lambda _: signals.Sample(fields | {"NSpid": "7 1"}, next(waits), 0)
    )
    assert not signals.has_effect(7, signal.SIGTERM)


def test_a_process_that_cannot_be_read_is_waited_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(signals, "PROC", tmp_path)
    assert signals.has_effect(7, signal.SIGTERM)


@pytest.mark.parametrize("child", [CATCH, "pass"])
def test_a_handler_is_found_in_any_process_of_the_container(child: str) -> None:
    with container(f"if os.fork() == 0: {child}; {READY}\ntime.sleep(600)") as (pid, _):
        assert signals.is_handled_in_container(pid, signal.SIGTERM) is (child == CATCH)
