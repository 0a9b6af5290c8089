"""Which errors stay with their item, and which of those get a traceback."""

from __future__ import annotations

import asyncio
import errno
import logging

import pytest

from apimachinery import errors
from componentbase.failures import Contained, explain
from etcdlite.mvcc.errors import DatabaseFull

log = logging.getLogger(__name__)


@pytest.mark.parametrize(
    ("error", "is_bug"),
    [
        (errors.internal_error("down"), False),
        (TimeoutError(), False),
        (KeyError("spec"), True),
        (ExceptionGroup("", [OSError()]), False),
        (ExceptionGroup("", [OSError(), NotImplementedError()]), True),
    ],
)
def test_a_failure_is_logged_by_name(
    error: Exception, is_bug: bool, caplog: pytest.LogCaptureFixture
) -> None:
    with Contained(log, "not synced", node="n1") as attempt:
        raise error
    (record,) = caplog.records
    assert attempt.failed and vars(record)["node"] == "n1"
    assert (bool(record.exc_info), record.levelname) == (is_bug, "ERROR" if is_bug else "WARNING")


def test_a_cancellation_is_no_failure() -> None:
    with pytest.raises(asyncio.CancelledError), Contained(log, "not synced"):
        raise asyncio.CancelledError


def _caused(error: Exception, cause: Exception) -> Exception:
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "message"),
    [
        (OSError(errno.ENOSPC, "No space left", "/a/b"), "the disk is full: /a/b: No space left"),
        (OSError(errno.EDQUOT, "Quota"), "the disk is full: Quota"),
        (DatabaseFull(), f"the disk is full: {DatabaseFull.text}"),
        (
            RuntimeError("tar: a: Wrote only 7 of 9 bytes"),
            "the disk is full: tar: a: Wrote only 7 of 9 bytes",
        ),
        (ValueError("a: [Errno 28] No space left on device"), "the disk is full: a: No space left on device"),
        (
            ValueError("its disk is full: No space left on device"),
            "its disk is full: No space left on device",
        ),
        (RecursionError("maximum recursion depth exceeded"), "the input is nested too deeply"),
        (_caused(ValueError("a: depth"), RecursionError("depth")), "a: the input is nested too deeply"),
        (FileNotFoundError(errno.ENOENT, "No such file", "/a"), "/a: No such file"),
        (TimeoutError(), "TimeoutError"),
        (ExceptionGroup("", [ValueError("first"), OSError("second")]), "first"),
        (ExceptionGroup("", [ValueError("first"), KeyError("bug")]), None),
        (KeyError("bug"), None),
    ],
)
def test_an_error_is_explained_by_its_cause_unless_it_is_a_bug(error: Exception, message: str | None) -> None:
    assert explain(error, (OSError, ValueError)) == message
