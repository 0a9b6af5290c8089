"""Says in Go's words why a kubelet or a webhook cannot be reached, so that a web search helps."""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Iterator
from urllib.parse import urlsplit

from componentbase.tlserrors import in_go


def no_such_host(name: str) -> str:
    return f"dial tcp: lookup {name}: no such host"


def describe(url: str, error: BaseException) -> str:
    target = urlsplit(url)
    for cause in _causes_of(error):
        if isinstance(cause, socket.gaierror):
            return no_such_host(target.hostname or "")
        if isinstance(cause, ssl.SSLCertVerificationError):
            why = in_go(cause.verify_message)
            _, _, wrong_name = why.partition("mismatch, ")
            if wrong_name:
                why = f"x509: {wrong_name}"
            return f"tls: failed to verify certificate: {why}"
        if isinstance(cause, ssl.SSLError):
            _, _, alert = (getattr(cause, "reason", "") or "").partition("_ALERT_")
            return f"remote error: tls: {alert.lower().replace('_', ' ')}" if alert else str(cause)
        if isinstance(cause, TimeoutError):
            return f"dial tcp {target.netloc}: i/o timeout"
        if isinstance(cause, OSError) and cause.errno:
            why = os.strerror(cause.errno).lower()
            if isinstance(cause, ConnectionResetError | BrokenPipeError):  # the connection had been made
                return why
            return f"dial tcp {target.netloc}: connect: {why}"
    return str(error) or "EOF"


def _causes_of(error: BaseException | None) -> Iterator[BaseException]:
    """An error and those that it wraps. httpx hides the system's error below three of its own."""
    while error is not None:
        yield error
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        else:
            error = error.__cause__ or error.__context__
