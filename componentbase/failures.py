"""Turns errors into messages, and keeps a failure with its item.

`explain` gives the text that a command, or a daemon that cannot start, prints in place of a traceback.

`Contained` ensures that one bad object or peer stops neither the others nor the daemon:

    for node in nodes:
        with Contained(log, "route not created", node=name(node)):
            await create_route(node)

Put it around the work for one item, in a loop that comes back to that item. Do not put it around a daemon's
own state, such as a cache or a queue. If that breaks, the daemon must exit and start afresh.

Upstream: `runtime.HandleError`.
"""

from __future__ import annotations

import errno
import logging
import re
from types import TracebackType
from typing import Self

DISK_FULL = "the disk is full"
TOO_DEEP = "the input is nested too deeply"

# A full disk in the words of the C library, of tar after a short write, and of etcdlite's DatabaseFull.
_SIGNS_OF_FULL_DISK = re.compile(
    r"no space left on device|disk quota exceeded|wrote only \d+ of \d+ bytes|is the disk full", re.IGNORECASE
)
_NAMES_FULL_DISK = re.compile(r"\bdisk\b.* is full\b")
_ERRNO_PREFIX = re.compile(r"\[Errno -?\d+\] ")


def is_disk_full(failure: BaseException | str) -> bool:
    """True if an error, or the output of a program, reports a full disk or an exhausted quota."""
    if isinstance(failure, OSError) and failure.errno in (errno.ENOSPC, errno.EDQUOT):
        return True
    return _SIGNS_OF_FULL_DISK.search(str(failure)) is not None


def explain(error: BaseException, expected: tuple[type[BaseException], ...] = (OSError,)) -> str | None:
    """Return a message that names the cause of an error, or None if the error is a bug and needs a traceback.

    An error is no bug if it is one of `expected`. A full disk and input that is nested too deeply are
    recognised in an error of any class. A group of errors is explained by its first, unless one is a bug.
    """
    if isinstance(error, BaseExceptionGroup):
        messages = [explain(each, expected) for each in error.exceptions]
        return None if None in messages else messages[0]
    if isinstance(error, RecursionError):
        return TOO_DEEP
    message = _text(error)
    if is_disk_full(error):
        return message if _NAMES_FULL_DISK.search(message) else f"{DISK_FULL}: {message}"
    if not isinstance(error, expected):
        return None
    if isinstance(error.__cause__, RecursionError):  # Python's words for it mean nothing to a user
        return message.replace(str(error.__cause__), TOO_DEEP)
    return message


def _text(error: BaseException) -> str:
    if isinstance(error, OSError) and error.strerror and error.filename:
        return f"{error.filename}: {error.strerror}"
    return _ERRNO_PREFIX.sub("", str(error)) or type(error).__name__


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
