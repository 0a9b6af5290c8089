"""Logs why a server has refused a client. The words are Go's, so that a web search for them helps."""

from __future__ import annotations

import logging
import ssl

from componentbase.log import Limited

_log = Limited(logging.getLogger(__name__))

# A part of OpenSSL's message -> Go's message.
_IN_GO = {
    "issuer certificate": "x509: certificate signed by unknown authority",
    "signed certificate": "x509: certificate signed by unknown authority",
    "certificate signature failure": "x509: certificate signed by unknown authority",
    "certificate has expired": "x509: certificate has expired or is not yet valid",
    "certificate is not yet valid": "x509: certificate has expired or is not yet valid",
    "certificate purpose": "x509: certificate specifies an incompatible key usage",
    "peer did not return a certificate": "tls: client didn't provide a certificate",
    "alert unknown ca": "remote error: tls: unknown certificate authority",
    "alert bad certificate": "remote error: tls: bad certificate",
    "http request": "client sent an HTTP request to an HTTPS server",
    "wrong version number": "tls: first record does not look like a TLS handshake",
}


def in_go(reason: str) -> str:
    """Go's message for one of OpenSSL, which follows in brackets."""
    if reason.startswith("x509: "):
        return reason
    return next((f"{go} ({reason})" for part, go in _IN_GO.items() if part in reason), reason)


def log_unverified(reason: str) -> None:
    """Log a request that gets a 401 because of its certificate."""
    _log.warning(f"Unable to authenticate the request: {in_go(reason)}")


class ServerConnection(ssl.SSLObject):
    """Logs a failed handshake, which the event loop drops in silence."""

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLError as error:
            if error.errno == ssl.SSL_ERROR_SSL:  # the others mean that data is missing
                reason = getattr(error, "verify_message", "") or str(error.reason).lower().replace("_", " ")
                _log.warning(f"rejected connection: TLS handshake error: {in_go(reason)}")
            raise
