"""Keeps a failure with its item: one bad object or peer must stop neither the others nor the daemon.

    for node in nodes:
        with Contained(log, "route not created", node=name(node)):
            await create_route(node)

Put it around the work for one item, in a loop that comes back to that item. Do not put it around a daemon's
own state, such as a cache or a queue. If that breaks, the daemon must exit and start afresh.

Upstream: `runtime.HandleError`.
"""

from __future__ import annotations

import logging
from types import TracebackType
from typing import Self


def is_unforeseen(error: BaseException) -> bool:
    """True if the error points to a bug. It is logged with a traceback, which `hardway status` reports.

    A failure that somebody has thought of has a class of its own, such as StatusError, or is an OSError.
    """
    if isinstance(error, BaseExceptionGroup):
        return any(is_unforeseen(each) for each in error.exceptions)
    return type(error).__module__ == "builtins" and not isinstance(error, OSError)


class Contained:
    """Logs an exception of its block with the fields that name the item, and goes on after the block."""

    def __init__(self, log: logging.Logger, message: str, **item: str) -> None:
        self._log = log
        self._message = message
        self._item = item
        self.failed = False

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        if not isinstance(error, Exception):
            return False  # the block has succeeded, or its task is cancelled
        self.failed = True
        fields = {**self._item, "err": str(error) or type(error).__name__}
        if is_unforeseen(error):
            self._log.error(self._message, extra=fields, exc_info=error, stacklevel=2)
        else:
            self._log.warning(self._message, extra=fields, stacklevel=2)
        return True
