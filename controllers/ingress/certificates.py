"""Tries a certificate with OpenSSL, as HAProxy will. HAProxy refuses a whole configuration for a bad one."""

from __future__ import annotations

import ssl
from functools import lru_cache

from componentbase import portable

ERRORS = {
    "KEY_VALUES_MISMATCH": "its key does not belong to its certificate",
    "NO_CERTIFICATE_ASSIGNED": "its key does not belong to its certificate",
    "EE_KEY_TOO_SMALL": "its key is too short",
    "CA_KEY_TOO_SMALL": "a key in its chain is too short",
    "CA_MD_TOO_WEAK": "it is signed with a weak digest",
}


@lru_cache(maxsize=8192)
def error_of(pem: bytes) -> str:
    """Why a chain with its key, or a list of CAs, cannot be used, or "". The key touches no disk."""
    with portable.private_file(pem) as path:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        try:
            if pem.endswith(b"-END CERTIFICATE-----\n"):
                context.load_verify_locations(path)
            else:
                context.load_cert_chain(path, None, "")
        except ssl.SSLError as error:
            return ERRORS.get(error.reason, "its certificate or key is damaged")
    return ""
