"""Builds the TLS context of a kubeconfig. Blocking clients use it too, so it does not import asyncio."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING

from componentbase import tlsutil

if TYPE_CHECKING:
    from pki import kubeconfig


def tls_context(config: kubeconfig.Kubeconfig, *, http2: bool = False) -> ssl.SSLContext:
    """The TLS context for the server of a kubeconfig. Raises OSError, ssl.SSLError."""
    try:
        return tlsutil.client_context(
            config.ca_pem,
            config.cert_pem,
            config.key_pem,
            insecure=config.insecure,
            server_name=config.server_name,
            http2=http2,
        )
    except ssl.SSLError as error:
        if not config.origin:
            raise
        raise ssl.SSLError(0, f"{config.origin}: {_unusable_field(config)}: {error}") from error


def _unusable_field(config: kubeconfig.Kubeconfig) -> str:
    try:
        tlsutil.client_context(config.ca_pem, insecure=config.insecure)
    except ssl.SSLError:
        return "certificate-authority"
    return "client-certificate"
