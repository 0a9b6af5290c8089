"""The data of the ConfigMap `extension-apiserver-authentication`, by which extension servers know clients.

API servers may differ in their flags and files, as during the rotation of a CA. An extension server must
accept them all. So each adds its values to those that are there, and a CA leaves only after it has expired.

Upstream: `controller/clusterauthenticationtrust`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from pathlib import Path

import orjson
from cryptography import x509

from componentbase import clientcerts
from componentbase.flags import Values
from pki.ca import certificate_pem

EXPIRED_SECONDS = 300  # for which an expired CA stays, since clocks differ
USUAL_PROXY_NAME = "front-proxy-client"

log = logging.getLogger(__name__)


def authentication_data(values: Values) -> dict[str, str]:
    """The settings with which extension API servers authenticate clients like this server does."""
    data: dict[str, str] = {}
    if values.client_ca_file:
        data["client-ca-file"] = Path(values.client_ca_file).read_text()
    if values.requestheader_client_ca_file:
        data["requestheader-client-ca-file"] = Path(values.requestheader_client_ca_file).read_text()
        data["requestheader-allowed-names"] = _json_list(_allowed_names(values, data))
        data["requestheader-username-headers"] = _json_list(values.requestheader_username_headers)
        data["requestheader-group-headers"] = _json_list(values.requestheader_group_headers)
        data["requestheader-extra-headers-prefix"] = _json_list(values.requestheader_extra_headers_prefix)
        if values.requestheader_uid_headers:
            data["requestheader-uid-headers"] = _json_list(values.requestheader_uid_headers)
    return data


def _allowed_names(values: Values, data: Mapping[str, str]) -> list[str]:
    """The names of the front proxies that extension servers shall trust.

    An empty list means all names. With a shared CA, any client could then name any user there. So the list
    gets the name with which this server calls them.
    """
    names: list[str] = values.requestheader_allowed_names
    if names or not values.client_ca_file:
        return names
    proxy_ca, client_ca = data["requestheader-client-ca-file"], data["client-ca-file"]
    if not clientcerts.accepts_clients(proxy_ca.encode(), client_ca.encode()):
        return names
    log.warning(clientcerts.SHARED_CA)
    if values.proxy_client_cert_file:
        certificate = x509.load_pem_x509_certificate(Path(values.proxy_client_cert_file).read_bytes())
        names = [str(each.value) for each in certificate.subject.get_attributes_for_oid(x509.OID_COMMON_NAME)]
    return names or [USUAL_PROXY_NAME]


def merged(published: Mapping[str, str], own: Mapping[str, str], now: float) -> dict[str, str]:
    """The published data with this server's values added. A value that cannot be read is replaced."""
    data = dict(published)
    for key, text in own.items():
        earlier = published.get(key, "")
        if key.endswith("-ca-file"):
            data[key] = _join_bundles(earlier, text, now)
        else:
            data[key] = _join_lists(earlier, text)
    return data


def _join_bundles(earlier: str, own: str, now: float) -> str:
    try:
        certificates = [
            certificate
            for bundle in (earlier, own)
            for certificate in x509.load_pem_x509_certificates(bundle.encode())
        ]
    except ValueError, x509.InvalidVersion:
        return own
    valid = [each for each in certificates if each.not_valid_after_utc.timestamp() > now - EXPIRED_SECONDS]
    return b"".join(map(certificate_pem, dict.fromkeys(valid))).decode()


def _join_lists(earlier: str, own: str) -> str:
    try:
        names = orjson.loads(earlier)
    except ValueError:
        return own
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        return own
    return _json_list(list(dict.fromkeys([*names, *orjson.loads(own)])))


def _json_list(values: list[str]) -> str:
    return orjson.dumps(values).decode()
