"""Lets a command clean up when it is told to end.

By default, SIGTERM and SIGHUP end Python at once, and no `finally` runs. Temporary files would stay, and so
would children that have a session of their own. Daemons use `tasks.run` instead.
"""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Callable, Iterator
from types import FrameType

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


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
def handled_by(handler: Callable[[int, FrameType | None], object]) -> Iterator[None]:
    """Let `handler` get the stop signals during the block. Only for the main thread."""
    with contextlib.ExitStack() as restore:
        for number in STOP_SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                before = signal.signal(number, handler)
                restore.callback(signal.signal, number, before)
        yield
