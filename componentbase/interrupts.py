"""Lets a command clean up when it is told to end.

By default, SIGTERM and SIGHUP end Python at once, and no `finally` runs. Temporary files would stay, and so
would children that have a session of their own. Daemons use `tasks.run` instead.
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextlib.contextmanager
def on_stop_signals() -> Iterator[None]:
    """In this block, each of them raises KeyboardInterrupt, as Ctrl-C does. Only for the main thread."""
    with contextlib.ExitStack() as restore:
        for number in STOP_SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                before = signal.signal(number, signal.default_int_handler)
                restore.callback(signal.signal, number, before)
        yield
