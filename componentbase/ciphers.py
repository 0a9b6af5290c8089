"""`--tls-cipher-suites` and `--tls-min-version`: Go's names, applied to a context of OpenSSL."""

from __future__ import annotations

import ssl
from collections.abc import Mapping, Sequence

from componentbase.flags import Flags

VERSIONS = ("VersionTLS12", "VersionTLS13")
_SUITES = {
    "AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "CHACHA20_POLY1305_SHA256": "CHACHA20-POLY1305",
    "CHACHA20_POLY1305": "CHACHA20-POLY1305",
    "AES_128_CBC_SHA": "AES128-SHA",
    "AES_256_CBC_SHA": "AES256-SHA",
}
CIPHER_SUITES: Mapping[str, str] = {
    **{
        f"TLS_ECDHE_{key}_WITH_{name}": f"ECDHE-{key}-{known}"
        for key in ("ECDSA", "RSA")
        for name, known in _SUITES.items()
    },
    **{f"TLS_RSA_WITH_{name}": known for name, known in _SUITES.items() if name.startswith("AES")},
    **{
        f"TLS_{name}": "" for name in ("AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256")
    },
}
"""OpenSSL's names for Go's cipher suites. The suites of TLS 1.3 have none: they are always enabled."""


def check(suites: Sequence[str]) -> None:
    """Raises ValueError for an unknown or insecure suite."""
    for name in suites:
        if name not in CIPHER_SUITES:
            raise ValueError(f"Cipher suite {name} not supported or doesn't exist")


def add_flags(flags: Flags) -> None:
    flags.string("tls-min-version", VERSIONS[0], "Minimum version of TLS.", choices=VERSIONS)
    flags.strings("tls-cipher-suites", [], "Cipher suites of TLS 1.2; those of 1.3 are fixed.", check=check)
    flags.refuse("tls-curve-preferences=")


def restrict(context: ssl.SSLContext, min_version: str, suites: Sequence[str]) -> ssl.SSLContext:
    """Apply both settings to the context, and return it."""
    if min_version == "VersionTLS13":
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    choose(context, suites)
    return context


def choose(context: ssl.SSLContext, suites: Sequence[str]) -> None:
    """Allow only these suites of TLS 1.2. Without any, the defaults stay."""
    if chosen := [CIPHER_SUITES[name] for name in suites if CIPHER_SUITES[name]]:
        context.set_ciphers(":".join(chosen))
