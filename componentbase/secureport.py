"""The secure port of a daemon: its flags, its certificate and its server."""

from __future__ import annotations

import ssl
from typing import Any

from componentbase import ciphers, tlsutil
from componentbase.flags import Flags, Values
from componentbase.http.server import serve


def add_flags(
    flags: Flags, port: int, purpose: str = "Port of health and metrics; 0 serves neither."
) -> None:
    flags.string("bind-address", "0.0.0.0", "Address of the secure port.")
    flags.integer("secure-port", port, purpose)
    flags.string("tls-cert-file", "", "Serving certificate; one is made in memory when absent.")
    flags.string("tls-private-key-file", "", "Its key.")
    ciphers.add_flags(flags)


async def run(app: Any, values: Values, name: str, client_ca: tlsutil.PemSource | None) -> None:
    """Serve until cancelled. Clients may show a certificate of `client_ca`."""
    context = serving_context(values, name, client_ca)
    await serve(app, host=values.bind_address, port=values.secure_port, ssl_context=context)


def serving_context(values: Values, name: str, client_ca: tlsutil.PemSource | None) -> ssl.SSLContext:
    """Uses the given certificate, or a self-signed one made for this run, which only provides encryption."""
    pair: tuple[str | bytes, str | bytes] = values.tls_cert_file, values.tls_private_key_file
    if not values.tls_cert_file:
        from pki.selfsigned import serving_pair

        pair = serving_pair(name)
    context = tlsutil.server_context(*pair, client_ca)
    return ciphers.restrict(context, values.tls_min_version, values.tls_cipher_suites)
