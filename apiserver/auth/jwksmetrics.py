"""Metrics about the keys of JWT issuers. They show whether all API servers have an issuer's newest keys."""

from __future__ import annotations

import base64
import hashlib
import socket

from componentbase import features, metrics

_GATE = "StructuredAuthenticationConfigurationJWKSMetrics"
_PREFIX = "apiserver_authentication_jwt_authenticator_jwks_fetch_last"
_LABELS = ("apiserver_id_hash", "jwt_issuer_hash")
_FETCHED = metrics.gauge(
    f"{_PREFIX}_timestamp_seconds", "The time of the last fetch of an issuer's keys.", (*_LABELS, "result")
)
_KEY_SET = metrics.gauge(f"{_PREFIX}_key_set_info", "The hash of an issuer's keys.", (*_LABELS, "hash"))


class KeySetMetrics:
    """The series of one issuer. It has one series for its keys, that of the newest."""

    def __init__(self, issuer: str) -> None:
        self._labels = server_id_hash(), _hash(issuer.encode())
        self._key_set = ""

    def fetched(self, key_set: bytes) -> None:
        if not features.enabled(_GATE):
            return
        if self._key_set:
            _KEY_SET.remove(*self._labels, self._key_set)
        self._key_set = _hash(key_set)
        _KEY_SET.labels(*self._labels, self._key_set).set(1)
        _FETCHED.labels(*self._labels, "success").set_to_current_time()

    def failed(self) -> None:
        if features.enabled(_GATE):
            _FETCHED.labels(*self._labels, "failure").set_to_current_time()

    def remove(self) -> None:
        """End the series of an issuer that has left the configuration."""
        _KEY_SET.remove(*self._labels, self._key_set)
        for result in ("success", "failure"):
            _FETCHED.remove(*self._labels, result)


def server_id_hash() -> str:
    return _hash(server_id(socket.gethostname()).encode())


def server_id(hostname: str) -> str:
    """The identity that Kubernetes derives for the API server of a host (KEP-1965)."""
    parts = (part.encode() for part in (hostname, "kube-apiserver"))
    digest = hashlib.sha256(b"".join(len(part).to_bytes(2) + part for part in parts)).digest()
    return f"apiserver-{base64.b32encode(digest[:16]).decode().rstrip('=').lower()}"


def _hash(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"
