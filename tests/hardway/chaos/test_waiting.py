"""A command that holds a fault waits for the fault's end or for Ctrl-C."""

from __future__ import annotations

import _thread
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from hardway.chaos import commands
from tests.support import virtualsleep


@pytest.mark.timeout(10)
@pytest.mark.parametrize("duration", [None, 3600.0])
def test_a_signal_that_interrupts_no_system_call_ends_the_wait(duration, monkeypatch):
    """That happens to a signal which arrives after Python's last check, just before the call begins."""
    announced = threading.Event()
    monkeypatch.setattr(commands, "print", lambda *_, **__: announced.set(), raising=False)

    def interrupt():
        assert announced.wait(10)
        _thread.interrupt_main()

    with ThreadPoolExecutor() as pool:
        interrupted = pool.submit(interrupt)
        commands._wait("pause worker-0", duration)
    interrupted.result()


def test_the_wait_lasts_for_the_duration():
    with virtualsleep.sleeping():
        began = time.monotonic()
        commands._wait("pause worker-0", 90.0)
        assert time.monotonic() - began == pytest.approx(90, abs=1)
