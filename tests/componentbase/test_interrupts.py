"""SIGTERM and SIGHUP interrupt a command as Ctrl-C does."""

import os
import signal
import subprocess
from collections.abc import Iterator

import pytest

from componentbase import interrupts

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


@pytest.fixture(autouse=True)
def _without_nohup() -> Iterator[None]:
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    yield
    signal.signal(signal.SIGHUP, before)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_repeated_signal_does_not_interrupt_the_cleanup(number: int) -> None:
    steps = []
    with pytest.raises(KeyboardInterrupt), interrupts.like_ctrl_c():
        try:
            signal.raise_signal(number)
            steps.append("work")
        finally:
            signal.raise_signal(number)
            steps.append("cleanup")
    assert steps == ["cleanup"]


def test_nohup_still_protects_the_command() -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with interrupts.like_ctrl_c():
        assert signal.getsignal(signal.SIGHUP) == signal.SIG_IGN


def test_only_the_programs_that_ctrl_c_would_reach_and_that_the_command_started_get_the_signal() -> None:
    def program(**options: bool) -> subprocess.Popen[bytes]:
        return subprocess.Popen(["cat"], stdin=subprocess.PIPE, **options)

    with (
        program() as earlier,
        interrupts.like_ctrl_c(),
        program() as own,
        program(start_new_session=True) as detached,
        pytest.raises(KeyboardInterrupt),
    ):
        signal.raise_signal(signal.SIGTERM)
    assert (earlier.returncode, own.returncode, detached.returncode) == (0, -signal.SIGTERM, 0)


def test_a_forked_child_has_the_default_handlers() -> None:
    with interrupts.like_ctrl_c():
        if (pid := os.fork()) == 0:
            try:
                signal.raise_signal(signal.SIGHUP)
            finally:
                os._exit(0)
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == -signal.SIGHUP
