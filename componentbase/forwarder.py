"""Waits for a user's command, and forwards signals to it. Each wrapper of such a command uses this.

The wrapper ends only after the command, so the command's teardown still has all that the wrapper provides.

The command must get each signal once: a second Ctrl-C would cut its teardown short. It stays in our process
group, to keep the terminal. So it already has a signal that went to the group, but lacks one that went to us
alone. A handler cannot tell these apart. Therefore an idle shell, the sentinel, also stays in the group:
if the signal has killed it, the whole group has got it.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from types import FrameType
from typing import Self

from componentbase import forks

FORWARDED = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
SENTINEL = ("/bin/sh", "-c", "ulimit -c 0; while read -r _; do echo; done")


class Forwarder:
    """Start one child in the `with` block, and wait for it. Only for the main thread.

    Enter the block before the namespaces of a host, or the sentinel would show among its processes.
    """

    def __init__(self, *, is_shell: bool = False) -> None:
        """An interactive shell ignores SIGTERM. With `is_shell`, it gets SIGHUP in its place."""
        self._is_shell = is_shell
        self._child = 0
        self._early: list[int] = []  # the signals from before the child's start
        self._handlers = contextlib.ExitStack()

    def __enter__(self) -> Self:
        pipe = subprocess.PIPE
        self._sentinel = subprocess.Popen(SENTINEL, stdin=pipe, stdout=pipe, bufsize=0, env={}, cwd="/")
        for number in FORWARDED:
            if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                before = signal.signal(number, self._on_signal)
                self._handlers.callback(signal.signal, number, before)
        return self

    def __exit__(self, *details: object) -> None:
        self._handlers.close()
        with self._sentinel:
            self._sentinel.kill()

    def wait(self, process: subprocess.Popen[bytes]) -> int:
        """The exit code of a process, as a shell reports it. Any thread may call this."""
        return self._follow(process.pid, process.wait)

    def fork(self, work: Callable[[], int]) -> int:
        """Do `work` in a child, and return its exit code in the same way."""
        for stream in filter(None, (sys.stdout, sys.stderr)):
            stream.flush()  # else the child would print that text again
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED)  # until the child has its old handlers

        def be_the_child() -> int:
            for pipe in filter(None, (self._sentinel.stdin, self._sentinel.stdout)):
                pipe.close()
            self._handlers.close()
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            return work()

        try:
            pid = os.fork()
            if pid == 0:
                forks.run_and_exit(be_the_child)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        return self._follow(pid, lambda: os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))

    def _follow(self, pid: int, wait: Callable[[], int]) -> int:
        self._child = pid
        for number in self._early:
            os.kill(pid, number)
        code = wait()  # only the user knows how long the command and its teardown may take
        self._child = 0
        return code if code >= 0 else 128 - code

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        if self._is_shell and number == signal.SIGTERM:
            number = signal.SIGHUP
        if not (child := self._child):
            self._early.append(number)
            return
        with contextlib.suppress(ProcessLookupError, PermissionError):  # it has exited, or changed its user
            has_left_group = os.getpgid(child) != os.getpgrp()
            if has_left_group or not self._went_to_group(number):
                os.kill(child, number)

    def _went_to_group(self, number: int) -> bool:
        """A later signal with the same number counts as sent in the same way, like a second Ctrl-C."""
        assert self._sentinel.stdin and self._sentinel.stdout
        # Another signal must not interrupt this: `wait` holds a lock.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED)
        try:
            with contextlib.suppress(BrokenPipeError):
                self._sentinel.stdin.write(b"\n")
            is_alive = bool(self._sentinel.stdout.read(1))
            return not is_alive and self._sentinel.wait() == -number
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
