"""The TLS contexts of the API server. Each follows its files, so a renewed certificate needs no restart."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from componentbase import ciphers, dualstack, peerverify, tlsutil
from componentbase.flags import Values
from componentbase.tlserrors import ServerConnection

SERVICE_NAMES = ("kubernetes", "kubernetes.default", "kubernetes.default.svc")
# TLS has 64 KiB for the names of the client CAs, together with the signature algorithms.
_MAX_NAME_BYTES = 60_000
_NOT_HTTPS = b"Client sent an HTTP request to an HTTPS server.\n"
BAD_REQUEST = b"HTTP/1.0 400 Bad Request\r\nContent-Length: %d\r\n\r\n%b" % (len(_NOT_HTTPS), _NOT_HTTPS)


class _Connection(ServerConnection):
    """Tells a client that has typed http:// about its mistake, as Go's server does."""

    outgoing: ssl.MemoryBIO | None = None

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLError as error:
            if error.reason != "HTTP_REQUEST" or self.outgoing is None:
                raise
            self.outgoing.write(BAD_REQUEST)
            self.outgoing = None
            # After a failure the event loop sends nothing more. So we ask for more data instead. The
            # connection then ends with the client's next move, or at the handshake's deadline.
            raise ssl.SSLWantReadError from None


class _ServingContext(tlsutil.ReloadingContext):
    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        connection = super().wrap_bio(*args, **options)
        assert isinstance(connection, _Connection)
        _incoming, connection.outgoing, *_ = args
        return connection


def serving_context(values: Values) -> ssl.SSLContext:
    """The context of the listener. It accepts client certificates of all configured CAs."""
    pair = _find_or_make_serving_pair(values)
    ca_files = [name for name in (values.client_ca_file, values.requestheader_client_ca_file) if name]

    def build() -> ssl.SSLContext:
        authorities = b"\n".join(map(tlsutil.read_authority, ca_files))
        context = tlsutil.server_context(
            *pair,
            authorities or None,
            report_unverified=bool(authorities),  # the response is then a 401 instead of a failed handshake
            http2=not values.disable_http2_serving,
        )
        context.sslobject_class = _Connection
        if authorities:
            peerverify.name_client_cas(context, _authorities_to_name(authorities))
        return ciphers.restrict(context, values.tls_min_version, values.tls_cipher_suites)

    return _ServingContext(build, *pair, *ca_files)


def _authorities_to_name(bundle: bytes) -> list[bytes]:
    """One certificate (DER) for each subject. It is all or none, since a client sends nothing to a server
    that names only other CAs.
    """
    try:
        certificates = x509.load_pem_x509_certificates(bundle)
        by_subject = {each.subject.public_bytes(): each for each in certificates}
    except ValueError, x509.InvalidVersion:  # OpenSSL trusts some certificates that this parser refuses
        return []
    if sum(len(subject) + 2 for subject in by_subject) > _MAX_NAME_BYTES:  # each has its length before it
        return []
    return [each.public_bytes(Encoding.DER) for each in by_subject.values()]


def kubelet_context(values: Values, *, verify: bool = True) -> ssl.SSLContext:
    """The context for kubelets. As upstream, it verifies them only if it is given their CA."""
    authority = (values.kubelet_certificate_authority or None) if verify else None
    pair = [name for name in (values.kubelet_client_certificate, values.kubelet_client_key) if name]

    def build() -> ssl.SSLContext:
        return tlsutil.client_context(authority, *pair, insecure=authority is None)

    return tlsutil.ReloadingContext(build, *filter(None, [authority, *pair]))


def _find_or_make_serving_pair(values: Values) -> tuple[str, str]:
    """The files of the certificate and its key. Without flags they are in --cert-dir, and self-signed."""
    if values.tls_cert_file:
        return values.tls_cert_file, values.tls_private_key_file
    from pki.selfsigned import ensure_pair

    service_address = str(
        dualstack.parse_ranges(values.service_cluster_ip_range, "--service-cluster-ip-range")[0][1]
    )
    addresses = tuple(sorted({"127.0.0.1", values.advertise_address or "127.0.0.1", service_address}))
    return ensure_pair(Path(values.cert_dir) / "apiserver", "kube-apiserver", addresses, SERVICE_NAMES)
