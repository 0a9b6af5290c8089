"""Tries a TLS handshake."""

from __future__ import annotations

import contextlib
import ssl


def accepted(client: ssl.SSLContext, server: ssl.SSLContext, host: str = "hook.example") -> bool:
    """True if a handshake in memory succeeds."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up, False, host), server.wrap_bio(up, down, server_side=True)
    try:
        for end in ends * 3:
            with contextlib.suppress(ssl.SSLWantReadError):
                end.do_handshake()
    except ssl.SSLCertVerificationError:
        return False
    return all(end.version() for end in ends)
