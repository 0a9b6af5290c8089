"""Runs a program on a host, in the caller's terminal. The program never outlives the caller.

    caller   stays on the machine
    parent   enters the host. It stops the program on a signal, and restores the terminal
    program  is in all namespaces of the host

The parent inherits the caller's reservations, so a unit restarts only after the program has freed its ports.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import termios
from collections.abc import Iterator, Mapping, Sequence

from componentbase import forks, linux
from deploy.bringup.plan import Plan
from deploy.system import cgroups, namespaces
from deploy.topology import Host

GRACE = 3  # seconds; a program at a breakpoint does not react to a signal
ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


def start(plan: Plan, host: Host, command: Sequence[str], environment: Mapping[str, str]) -> int:
    """Start a command on a host in the caller's terminal, and return the PID of the child that runs it.

    The child exits with the command's exit code. The caller must be single-threaded, because this forks.
    """
    control = plan.control(host)
    control.refresh()
    first_process = control.pid()
    caller = os.getpid()

    def be_the_parent() -> int:
        linux.control(linux.PR_SET_PDEATHSIG, signal.SIGTERM)
        if os.getppid() != caller:
            return 1
        try:
            cgroups.join(cgroups.find(), plan.state.host_cgroup(host.name))
            namespaces.enter(first_process)
        except OSError as error:
            print(f"hardway: cannot enter {host.name}: {error}", file=sys.stderr)
            return 1
        with _restoring_terminal():
            return _run_until_signalled(command, environment)

    sys.stdout.flush()
    pid = os.fork()
    if pid == 0:
        forks.run_and_exit(be_the_parent)
    return pid


def _run_until_signalled(command: Sequence[str], environment: Mapping[str, str]) -> int:
    program = subprocess.Popen(
        command,
        cwd="/",
        env=environment,
        preexec_fn=lambda: linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL),
    )
    received: list[int] = []

    def end_program(number: int, frame: object) -> None:
        if not received:
            signal.alarm(GRACE)
            if number != signal.SIGINT:  # the terminal has already sent SIGINT to the program
                os.kill(program.pid, signal.SIGTERM)
        received.append(number)

    signal.signal(signal.SIGALRM, lambda number, frame: program.kill())
    for number in ENDING:
        signal.signal(number, end_program)
    code = program.wait()
    signal.pthread_sigmask(signal.SIG_BLOCK, ENDING)
    if received:
        return 0
    return code if code >= 0 else 128 - code  # the shell's convention for a signal


@contextlib.contextmanager
def _restoring_terminal() -> Iterator[None]:
    """Restore the terminal settings on exit, since a program killed at the pdb prompt leaves echo off."""
    settings = termios.tcgetattr(0) if os.isatty(0) else None
    try:
        yield
    finally:
        with contextlib.suppress(termios.error, OSError):
            if settings and os.tcgetpgrp(0) == os.getpgrp():  # otherwise the shell owns the terminal again
                termios.tcsetattr(0, termios.TCSANOW, settings)
