"""Which errors stay with their item, and which of those get a traceback."""

from __future__ import annotations

import asyncio
import logging

import pytest

from apimachinery import errors
from componentbase.failures import Contained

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
