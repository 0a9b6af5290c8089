"""Detects failures that are caused by certificates, and not by a broken daemon or corrupt data."""

from __future__ import annotations

import contextlib
import datetime
import re
from pathlib import Path

from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic
from pki.errors import PKIError

_TLS_FAILURE = re.compile(r"certificate|unknown ca", re.IGNORECASE)


def is_cause(error: str) -> bool:
    """Return True if an error message indicates that a certificate was rejected in a TLS handshake."""
    return _TLS_FAILURE.search(error) is not None


def expired(pki: Path, stems: list[str], now: datetime.datetime) -> Finding | None:
    """Return a finding if a certificate that `hardway up` issued has expired or is not yet valid."""
    from pki.ca import load_certificate  # `cryptography` loads slowly, and `why` does not need it
    from pki.certs import time_flaw

    problems = []
    for stem in stems:
        with contextlib.suppress(OSError, PKIError):
            if problem := time_flaw(load_certificate(pki / f"{stem}.pem"), now, datetime.timedelta()):
                problems.append(f"{stem}.pem, {problem}")
    if not problems:
        return None
    others = f" and {len(problems) - 1} more" if problems[1:] else ""
    fix = (
        f"Check the machine's clock, then run `{hardway('up')}`, which renews certificates and keeps all "
        f"data."
    )
    return Finding(Topic.CERTIFICATES, "", f"a certificate ({problems[0]}){others} cannot be used", fix)


def refused(host: str, daemon: str, error: str) -> Finding:
    fix = (
        f"`{hardway('chaos undo')}` ends injected faults. `{hardway('up')}` renews certificates that you "
        f"have not edited, and `{hardway('pki status')}` lists them."
    )
    return Finding(Topic.CERTIFICATES, host, f"TLS with {daemon} failed: {error}", fix)
