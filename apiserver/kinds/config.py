"""ConfigMaps and Secrets."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Iterator, Mapping
from typing import Any

import orjson
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import column
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy

SIZE_LIMIT = 1024 * 1024  # bytes of all values together
OPAQUE, TLS = "Opaque", "kubernetes.io/tls"
SERVICE_ACCOUNT_TOKEN = "kubernetes.io/service-account-token"  # noqa: S105 -- a type's name
_KEY = "[-._a-zA-Z0-9]+"
_IS_KEY = re.compile(_KEY).fullmatch
_KEY_TEXT = (
    "a valid config key must consist of alphanumeric characters, '-', '_' or '.' "
    f"(e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '{_KEY}')"
)


def _config_key(path: str, key: str) -> Iterator[Cause]:
    if len(key) > 253:
        yield field.invalid(path, key, "must be no more than 253 bytes")
    if not _IS_KEY(key):
        yield field.invalid(path, key, _KEY_TEXT)
    if key in (".", "..") or key.startswith(".."):
        detail = f"must not be '{key}'" if key in (".", "..") else "must not start with '..'"
        yield field.invalid(path, key, detail)


def _size(values: Mapping[str, str] | None, *, encoded: bool) -> int:
    """The total size of the values in bytes; base64 values count as decoded."""
    if encoded:
        return sum(len(value) * 3 // 4 - value.count("=", -2) for value in (values or {}).values())
    return sum(len(value.encode()) for value in (values or {}).values())


# -- ConfigMap ----------------------------------------------------------------------------------------------


def _validate_config_map(item: Object) -> Iterator[Cause]:
    data, binary = item.get("data") or {}, item.get("binaryData") or {}
    for key in data:
        yield from _config_key(f"data[{key}]", key)
        if key in binary:
            yield field.invalid(f"data[{key}]", key, "duplicate of key present in binaryData")
    for key in binary:
        yield from _config_key(f"binaryData[{key}]", key)
    if _size(data, encoded=False) + _size(binary, encoded=True) > SIZE_LIMIT:
        yield field.too_long("", SIZE_LIMIT)


def _frozen(new: Mapping[str, Any], old: Mapping[str, Any], *names: str) -> Iterator[Cause]:
    """If `immutable` is set, the flag and the data cannot change."""
    if not old.get("immutable"):
        return
    detail = "field is immutable when `immutable` is set"
    if not new.get("immutable"):
        yield field.forbidden("immutable", detail)
    for name in names:
        if (new.get(name) or {}) != (old.get(name) or {}):
            yield field.forbidden(name, detail)


def _validate_config_map_update(new: Object, old: Object) -> Iterator[Cause]:
    yield from _frozen(new, old, "data", "binaryData")


CONFIG_MAP = Kind(
    group="",
    version="v1",
    kind="ConfigMap",
    resource="configmaps",
    namespaced=True,
    short_names=("cm",),
    columns=(
        common.NAME,
        column("Data", lambda item: len(item.get("data") or ()) + len(item.get("binaryData") or ())),
        common.AGE,
    ),
    strategy=Strategy(
        validate=_validate_config_map,
        validate_update=_validate_config_map_update,
        has_generation=False,
    ),
)


# -- Secret -------------------------------------------------------------------------------------------------


def _default_secret(secret: Object) -> None:
    """Move `stringData`, which is write-only, into `data`. It overwrites existing keys."""
    secret.setdefault("type", OPAQUE)
    plain = secret.pop("stringData", None)
    if plain:
        data = dict(secret.get("data") or {})
        data.update({key: base64.b64encode(value.encode()).decode() for key, value in plain.items()})
        secret["data"] = data


_NEEDED_KEYS = {
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
    TLS: ("tls.crt", "tls.key"),
}
_PRIVATE_KEY = "ssh-privatekey"
_ACCOUNT_NAME = "kubernetes.io/service-account.name"


def _validate_secret(secret: Object) -> Iterator[Cause]:
    data, kind = secret.get("data") or {}, secret.get("type", "")
    for key in data:
        yield from _config_key(f"data[{key}]", key)
    if _size(data, encoded=True) > SIZE_LIMIT:
        yield field.too_long("data", SIZE_LIMIT)
    if kind == SERVICE_ACCOUNT_TOKEN and not o.annotations_of(secret).get(_ACCOUNT_NAME):
        yield field.required(f"metadata.annotations[{_ACCOUNT_NAME}]")
    for key in _NEEDED_KEYS.get(kind, ()):
        if key not in data or (key == _PRIVATE_KEY and not data[key]):
            yield field.required(f"data[{key}]")
        elif key.startswith(".docker") and not _is_json(data[key]):
            yield field.invalid(f"data[{key}]", "<secret contents redacted>", "invalid character in JSON")
    if kind == "kubernetes.io/basic-auth" and not {"username", "password"} & set(data):
        yield field.required("data[username]")
        yield field.required("data[password]")


def _is_json(encoded: str) -> bool:
    try:
        return isinstance(orjson.loads(base64.b64decode(encoded)), dict)
    except binascii.Error, orjson.JSONDecodeError:
        return False


_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----.*?-----END \1-----", re.DOTALL)


def _secret_warnings(secret: Object, _old: Object | None) -> Iterator[str]:
    """Warn about a TLS certificate and key that a server cannot use."""
    if secret.get("type") != TLS:
        return
    data = secret.get("data") or {}
    certificate, key = (base64.b64decode(data.get(name) or "") for name in ("tls.crt", "tls.key"))
    for what, value, wanted in (("certificate", certificate, b"CERTIFICATE"), ("key", key, b"PRIVATE KEY")):
        kinds = _BLOCK.findall(value)
        if not kinds:
            yield f"tls: failed to find any PEM data in {what} input"
            return
        if not any(kind.endswith(wanted) for kind in kinds):
            yield f"tls: failed to find {what} PEM data in {what} input"
            return
    try:
        public = x509.load_pem_x509_certificate(certificate).public_key()
        # Only the public half is used. A check of the primes would hold all requests up for half a second.
        private = serialization.load_pem_private_key(key, None, unsafe_skip_rsa_key_validation=True)
        if public != private.public_key():
            yield "tls: private key does not match public key"
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        yield f"tls: {error}"


def _validate_secret_update(new: Object, old: Object) -> Iterator[Cause]:
    yield from common.immutable("type", new.get("type"), old.get("type"))
    yield from _frozen(new, old, "data")


def _update_secret(new: Object, old: Object) -> None:
    if not new.get("type"):
        new["type"] = old.get("type", OPAQUE)


SECRET = Kind(
    group="",
    version="v1",
    kind="Secret",
    resource="secrets",
    namespaced=True,
    columns=(
        common.NAME,
        column("Type", common.text("type")),
        column("Data", lambda secret: len(secret.get("data") or ())),
        common.AGE,
    ),
    strategy=Strategy(
        default=_default_secret,
        prepare_update=_update_secret,
        validate=_validate_secret,
        validate_update=_validate_secret_update,
        warnings=_secret_warnings,
        fields=common.status_fields("type"),
        has_generation=False,
    ),
)

KINDS = (CONFIG_MAP, SECRET)
