"""The secure port of a daemon: its flags, its certificate and its server."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Any

from componentbase import ciphers, tlsutil
from componentbase.flags import Flags, Values
from componentbase.http.server import serve


def add_flags(
    flags: Flags, port: int, purpose: str = "Port of health and metrics; 0 serves neither."
) -> None:
    flags.string("bind-address", "0.0.0.0", "Address of the secure port.")
    flags.port("secure-port", port, purpose)
    flags.string("tls-cert-file", "", "Serving certificate; one is made in memory when absent.")
    flags.string("tls-private-key-file", "", "Its key.")
    ciphers.add_flags(flags)


async def run(
    app: Any, values: Values, name: str, client_ca: bytes | None, ca_files: Sequence[str] = ()
) -> None:
    """Serve until cancelled. Clients may show a certificate of `client_ca`, or of a CA in `ca_files`."""
    context = serving_context(values, name, client_ca, ca_files)
    await serve(app, host=values.bind_address, port=values.secure_port, ssl_context=context)


def serving_context(
    values: Values, name: str, client_ca: bytes | None, ca_files: Sequence[str]
) -> ssl.SSLContext:
    """A context that follows its files. Without a certificate it signs one, which only gives encryption."""
    pair: tuple[str | bytes, str | bytes] = values.tls_cert_file, values.tls_private_key_file
    if not values.tls_cert_file:
        from pki.selfsigned import serving_pair

        pair = serving_pair(name)

    def build() -> ssl.SSLContext:
        authorities = [tlsutil.read_authority(file) for file in ca_files]
        if client_ca:
            authorities.append(client_ca)
        context = tlsutil.server_context(*pair, b"\n".join(authorities) or None)
        return ciphers.restrict(context, values.tls_min_version, values.tls_cipher_suites)

    pair_files = [source for source in pair if isinstance(source, str)]
    return tlsutil.ReloadingContext(build, *pair_files, *ca_files)
