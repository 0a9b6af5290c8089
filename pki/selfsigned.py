"""Serving certificates for daemons that were given none: in memory, or in `--cert-dir`."""

from __future__ import annotations

import datetime
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import atomicfile, strictpath
from apimachinery.atomicfile import PRIVATE
from pki.ca import AUTHORITY_LIFETIME, Authority, certificate_pem, key_pem
from pki.profile import YEAR, Profile, Usage


def serving_pair(
    name: str,
    addresses: tuple[str, ...] = ("127.0.0.1",),
    aliases: tuple[str, ...] = (),
    lifetime: datetime.timedelta = YEAR,
) -> tuple[bytes, bytes]:
    """Certificate chain and key (PEM) for `name`, signed by a new authority of its own."""
    authority = Authority.create(
        f"{name}-ca", ec.generate_private_key(ec.SECP256R1()), lifetime=max(lifetime, AUTHORITY_LIFETIME)
    )
    key = ec.generate_private_key(ec.SECP256R1())
    profile = Profile(
        common_name=name,
        dns=("localhost", name, *aliases),
        ips=addresses,
        usages=frozenset({Usage.SERVER}),
        lifetime=lifetime,
    )
    return certificate_pem(authority.issue(profile, key)) + authority.pem, key_pem(key)


def ensure_pair(
    stem: Path, name: str, addresses: tuple[str, ...], aliases: tuple[str, ...] = ()
) -> tuple[str, str]:
    """The files `<stem>.crt` and `<stem>.key`, made if one is absent. Blocking; raises OSError."""
    certificate, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    if not (strictpath.exists(certificate) and strictpath.exists(key)):
        chain, secret = serving_pair(name, addresses, aliases)
        atomicfile.write(certificate, chain)
        atomicfile.write(key, secret, PRIVATE)
    return str(certificate), str(key)
