"""Reads the file of `--encryption-provider-config`, an `EncryptionConfiguration`.

A name that matches no resource would leave objects in plain. So every name that cannot be right is refused.
Upstream: `encryptionconfig/config.go` and `validation_encryption.go`.
"""

from __future__ import annotations

import base64
import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from apimachinery.userfiles import configfile
from apimachinery.userfiles.shapes import suggestion
from apiserver.kinds import SCHEME
from apiserver.storage.transform import PROVIDERS, Cipherer, Transformer, Transformers

logger = logging.getLogger("apiserver.storage")

VERSIONS = ("apiserver.config.k8s.io/v1", "v1")
OLD_KIND = "EncryptionConfig"
KEY_BYTES = {"aescbc": (16, 24, 32), "aesgcm": (16, 24, 32), "secretbox": (32,)}
WITHOUT_API = ("apiserveripinfo", "serviceipallocations", "servicenodeportallocations")

_KEYS = {"keys": [{"name": str, "secret": str}]}
_PROVIDER = {**dict.fromkeys(PROVIDERS, _KEYS), "identity": {}, "kms": object}
SCHEMA = {"resources": [{"resources": [str], "providers": [_PROVIDER]}]}


class ConfigurationError(ValueError):
    """The error for an invalid encryption configuration. The text names the field."""


def load(path: str) -> Transformers:
    """Read the file. Raises ConfigurationError and OSError."""
    file = configfile.load(path, ConfigurationError)
    with file.locating(ConfigurationError):
        file.check_type(OLD_KIND if file.text_of("kind") == OLD_KIND else "EncryptionConfiguration", VERSIONS)
        document = file.decode(SCHEMA)
        transformers = from_configuration(document)
    for entry in document["resources"]:
        _warn_of_unknown_resources(entry["resources"], path)
    return transformers


def _warn_of_unknown_resources(names: Sequence[str], path: str) -> None:
    """Kubernetes accepts `secret`, and encrypts nothing. A name with a group may be that of a future CRD."""
    known = {kind.group_resource for kind in SCHEME}
    for name in names:
        if "." not in name and name not in known:
            logger.warning(
                "%s: %r is no resource, so it encrypts nothing%s", path, name, suggestion(name, known)
            )


def from_configuration(document: Mapping[str, Any]) -> Transformers:
    """The transformers of a decoded file. If two entries name a resource, the first writes and both read."""
    if not document.get("resources"):
        raise ConfigurationError("resources: at least one resource is required")
    table: dict[str, Transformer] = {}
    for index, entry in enumerate(document["resources"]):
        where = f"resources[{index}]"
        transformer = _transformer(entry.get("providers", []), f"{where}.providers")
        for name in _resource_names(entry.get("resources", []), table, f"{where}.resources"):
            earlier = table.get(name)
            table[name] = earlier.followed_by(transformer) if earlier else transformer
    return Transformers(table)


def _resource_names(written: Sequence[str], earlier: Collection[str], where: str) -> list[str]:
    """The names of one entry. `earlier` are those of the entries before it."""
    if not written:
        raise ConfigurationError(f"{where}: at least one resource is required")
    # The core group has the empty name, so `secrets.` means `secrets`.
    names = [name if name == "*." else name.removesuffix(".") for name in written]
    for index, name in enumerate(names):
        others = names[:index] + names[index + 1 :]
        if flaw := _name_flaw(name) or _overlap_flaw(name, others, earlier):
            raise ConfigurationError(f"{where}[{index}]: {name!r} {flaw}")
    return names


def _name_flaw(name: str) -> str:
    resource, _, group = name.partition(".")
    if name != name.lower():
        return "must not have capital letters"
    if name == "*":
        return "needs a group: write '*.' for the core group, or '*.*' for all groups"
    if name in WITHOUT_API:
        return "is not a resource of the API, and cannot be encrypted"
    if group == "events.k8s.io":
        return "is stored in the core group: write 'events'"
    if group == "extensions":
        return "names a group that no longer exists"
    if group == "*" and resource != "*":
        return "must name one group"
    return ""


def _overlap_flaw(name: str, others: Collection[str], earlier: Collection[str]) -> str:
    if name in others:
        return "appears twice"
    _, _, group = name.partition(".")
    for wildcard in (f"*.{group}", "*.*"):
        if wildcard in others:
            return f"overlaps with {wildcard!r} in the same list"
        if wildcard in earlier:
            return f"is masked by the earlier rule {wildcard!r}; move its entry before that rule"
    return ""


def _transformer(providers: Sequence[Mapping[str, Any]], where: str) -> Transformer:
    if not providers:
        raise ConfigurationError(f"{where}: at least one provider is required")
    readers: list[Cipherer] = []
    writers: list[Cipherer | None] = []
    for index, provider in enumerate(providers):
        if len(provider) != 1:
            problem = 'must have exactly one provider with its settings, such as "- identity: {}"'
            raise ConfigurationError(f"{where}[{index}]: {problem}")
        [(name, body)] = provider.items()
        if name == "identity":
            writers.append(None)
            continue
        keys = _keys(name, body, f"{where}[{index}].{name}")
        readers += keys
        writers.append(keys[0])
    return Transformer(writers[0], readers, None in writers)


def _keys(provider: str, body: Mapping[str, Any], where: str) -> list[Cipherer]:
    if provider not in PROVIDERS:
        known = ", ".join((*PROVIDERS, "identity"))
        raise ConfigurationError(f"{where}: provider is not supported (supported: {known})")
    if not body.get("keys"):
        raise ConfigurationError(f"{where}.keys: at least one key is required")
    return [_key(provider, key, f"{where}.keys[{index}]") for index, key in enumerate(body["keys"])]


def _key(provider: str, key: Mapping[str, str], where: str) -> Cipherer:
    for field in ("secret", "name"):
        if not key.get(field):
            raise ConfigurationError(
                f"{where}.{field}: Required value: {field} is a mandatory field for a key"
            )
    try:
        # Go's decoder skips line breaks, such as the one at the end of a block scalar.
        secret = base64.b64decode("".join(key["secret"].splitlines()), validate=True)
    except ValueError:
        raise ConfigurationError(f"{where}.secret: secrets must be base64 encoded") from None
    if len(secret) not in KEY_BYTES[provider]:
        sizes = " or ".join(", ".join(map(str, KEY_BYTES[provider])).rsplit(", ", 1))
        raise ConfigurationError(f"{where}.secret: must be {sizes} bytes, got {len(secret)}")
    return PROVIDERS[provider](key["name"], secret)
