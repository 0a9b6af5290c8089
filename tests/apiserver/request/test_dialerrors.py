"""Errors of connections to other servers get the words of Go."""

from __future__ import annotations

import errno
import socket
import ssl

import pytest

from apiserver.request.dialerrors import describe

ALERT = ssl.SSLError(1, "alert")
ALERT.reason = "TLSV1_ALERT_INTERNAL_ERROR"


@pytest.mark.parametrize(
    ("cause", "expected"),
    [
        (socket.gaierror(-2, "unknown"), "dial tcp: lookup node-1: no such host"),
        (ALERT, "remote error: tls: internal error"),
        (TimeoutError(), "dial tcp node-1:10250: i/o timeout"),
        (
            ExceptionGroup("", [OSError(errno.EHOSTUNREACH, "")]),
            "dial tcp node-1:10250: connect: no route to host",
        ),
        (None, "All connection attempts failed"),
    ],
)
def test_the_cause_is_named(cause: Exception | None, expected: str) -> None:
    error = OSError("All connection attempts failed")
    error.__cause__ = cause
    assert describe("https://node-1:10250", error) == expected
