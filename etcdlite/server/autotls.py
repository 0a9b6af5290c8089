"""`--auto-tls` and `--peer-auto-tls`: a certificate that the member makes itself.

It encrypts, but proves nothing, since nobody knows its signer. As in etcd, it is kept below `fixtures` in the
data directory. Upstream: `transport.SelfCert`.
"""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

from apimachinery import atomicfile, strictpath
from componentbase.tlsutil import PemSource
from etcdlite.wal.disk import PosixDisk


class SelfSigned:
    """The pair in `folder`, or a new one. Only `save` writes it, since a start may be refused."""

    def __init__(self, folder: Path, urls: Sequence[str], years: int) -> None:
        self._cert_file = folder / "cert.pem"
        self._key_file = folder / "key.pem"
        self.cert: PemSource = self._cert_file
        self.key: PemSource = self._key_file
        if not (strictpath.exists(self._cert_file) and strictpath.exists(self._key_file)):
            self.cert, self.key = _make_pair(urls, years)

    def save(self) -> None:
        """Keep a new pair for the next starts. Raises OSError."""
        if isinstance(self.cert, bytes) and isinstance(self.key, bytes):
            PosixDisk(self._cert_file.parent).make_folder(".")
            # The certificate comes last, so that a crash cannot leave it beside another key.
            self._cert_file.unlink(missing_ok=True)
            atomicfile.write(self._key_file, self.key, atomicfile.PRIVATE)
            atomicfile.write(self._cert_file, self.cert)


def _make_pair(urls: Sequence[str], years: int) -> tuple[bytes, bytes]:
    from pki import selfsigned  # few members need them, and their library takes memory
    from pki.profile import YEAR

    hosts = list(dict.fromkeys(urlsplit(url).hostname or "localhost" for url in urls))
    addresses = []
    for host in hosts:
        with contextlib.suppress(ValueError):
            ipaddress.ip_address(host)
            addresses.append(host)
    names = [host for host in hosts if host not in addresses]
    return selfsigned.serving_pair("etcd", tuple(addresses), tuple(names), lifetime=years * YEAR)
