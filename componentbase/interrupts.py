"""Lets a command clean up when it is told to end.

By default, SIGTERM and SIGHUP end Python at once, and no `finally` runs. Temporary files would stay, and so
would children that have a session of their own. Daemons use `tasks.run` instead.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import FrameType

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
REPEAT_SECONDS = 2.0


class _Interrupter:
    """The handler of `like_ctrl_c`."""

    def __init__(self) -> None:
        self._inherited = _children(os.getpid())  # from a shell that has replaced itself with this command
        self._quiet_until = 0.0

    def __call__(self, number: int, frame: FrameType | None) -> None:
        # `timeout` and a closing terminal send their signal twice, which must not cut the cleanup short.
        if time.monotonic() < self._quiet_until:
            return
        self._quiet_until = time.monotonic() + REPEAT_SECONDS
        pids = _children(os.getpid()) - self._inherited
        while pids:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                if os.getpgid(pid := pids.pop()) == os.getpgrp():
                    pids |= _children(pid)
                    os.kill(pid, number)
        raise KeyboardInterrupt


def _children(pid: int) -> set[int]:
    found: set[int] = set()
    for listing in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):
            found.update(map(int, listing.read_text().split()))
    return found


def _reset_in_child() -> None:
    for number in STOP_SIGNALS:
        if isinstance(signal.getsignal(number), _Interrupter):
            signal.signal(number, signal.SIG_DFL)


os.register_at_fork(after_in_child=_reset_in_child)


@contextlib.contextmanager
def like_ctrl_c() -> Iterator[None]:
    """In this block, SIGTERM and SIGHUP interrupt the whole command, as Ctrl-C does.

    They raise KeyboardInterrupt, and are passed on to the programs that the command has started in its
    process group, because the cleanup may wait for those. A forked child does not inherit this behaviour.
    """
    is_main = threading.current_thread() is threading.main_thread()
    with handled_by(_Interrupter(), (signal.SIGTERM, signal.SIGHUP) if is_main else ()):
        yield


@contextlib.contextmanager
def on_stop_signals() -> Iterator[None]:
    """In this block, each of them raises KeyboardInterrupt, as Ctrl-C does. Only for the main thread."""
    with handled_by(signal.default_int_handler):
        yield


@contextlib.contextmanager
def deferred() -> Iterator[None]:
    """Hold stop signals back until this block ends, so that it can start a child and register its cleanup.

    A signal mask would not do, because the child would inherit it.
    """
    if threading.current_thread() is not threading.main_thread():  # no other thread is ever interrupted
        yield
        return
    received: list[int] = []
    try:
        with handled_by(lambda number, _: received.append(number)):
            yield
    finally:
        if received:
            signal.raise_signal(received[0])


@contextlib.contextmanager
def handled_by(
    handler: Callable[[int, FrameType | None], object], numbers: Sequence[int] = STOP_SIGNALS
) -> Iterator[None]:
    """Let `handler` get the stop signals during the block. Only for the main thread."""
    with contextlib.ExitStack() as restore:
        for number in numbers:
            if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                before = signal.signal(number, handler)
                restore.callback(signal.signal, number, before)
        yield
