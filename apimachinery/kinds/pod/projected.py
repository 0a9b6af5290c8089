"""Validation of projected volumes: several sources in one directory.
Two sources cannot write the same file.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from apimachinery import field, meta, selectors
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.context import Spec
from apimachinery.kinds.pod.volumefiles import validate_fields, validate_keys

_KEY_TYPES = ("RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519")
SHORTEST_CERTIFICATE, _LONGEST_CERTIFICATE, _LONGEST_OF_KUBERNETES = 3600, 91 * 86400, 86400
_CERTIFICATE_FILES = ("credentialBundlePath", "keyPath", "certificateChainPath")


def validate_projected(volume: Spec, path: str) -> Iterator[Cause]:
    seen: set[str] = set()
    for at, source in enumerate(volume.get("sources") or ()):
        here = f"{path}.sources[{at}]"
        given = [name for name in _RULES if source.get(name) is not None]
        for name in given:
            # For an invalid token path, Kubernetes reports the volume, not the source.
            yield from _RULES[name](source[name], f"{here}.{name}", path)
            for file, source_name in _files(name, source[name]):
                if file in seen:
                    yield field.invalid(path, source_name, "conflicting duplicate paths")
                seen.add(file)
        if len(given) > 1:
            yield field.forbidden(here, "may not specify more than 1 volume type per source")


def _files(name: str, source: Spec) -> Iterator[tuple[str, str]]:
    """The files of a source, each with the value that an error shows."""
    if name in ("secret", "configMap", "downwardAPI"):
        for item in source.get("items") or ():
            if file := item.get("path"):
                yield file, source.get("name", "") if name != "downwardAPI" else file
    elif name == "clusterTrustBundle":
        yield source.get("path", ""), source.get("path", "")
    elif name == "podCertificate":
        for member in _CERTIFICATE_FILES:
            if file := source.get(member):
                yield file, file


def _keys(source: Spec, path: str, _: str) -> Iterator[Cause]:
    if not source.get("name"):
        yield field.required(f"{path}.name")
    yield from validate_keys(source, path)


def _fields(source: Spec, path: str, _: str) -> Iterator[Cause]:
    yield from validate_fields(source, path)


def _token(token: Spec, path: str, volume: str) -> Iterator[Cause]:
    yield from checks.token_seconds(f"{path}.expirationSeconds", token.get("expirationSeconds", 0))
    yield from common.required(f"{volume}.path", token.get("path"), checks.own_file)


def _bundle(bundle: Spec, path: str, _: str) -> Iterator[Cause]:
    """Validate a source with the certificates of one ClusterTrustBundle, or of all bundles of a signer."""
    name, signer = bundle.get("name"), bundle.get("signerName")
    if name is not None and signer is not None:
        yield field.invalid(path, dict(bundle), "only one of name and signerName may be used")
    elif name is not None:
        yield from _bundle_name(name, f"{path}.name")
        if (selector := bundle.get("labelSelector")) is not None:
            detail = "labelSelector must be unset if name is specified"
            yield field.invalid(f"{path}.labelSelector", selector, detail)
    elif signer is not None:
        if not signer:
            yield field.required(f"{path}.signerName", "must be a valid signer name")
        yield from checks.signer_name(f"{path}.signerName", signer)
        if (selector := bundle.get("labelSelector")) is not None:
            yield from selectors.validate_label_selector(selector, f"{path}.labelSelector")
    else:
        yield field.required(path, "either name or signerName must be specified")
    yield from common.required(f"{path}.path", bundle.get("path"), checks.own_file)


def _bundle_name(name: str, path: str) -> Iterator[Cause]:
    """`example.com:signer:bundle` for a bundle of a signer, a subdomain for others."""
    if not name:
        yield field.required(path, "must be a valid object name")
    for problem in meta.dns1123_subdomain(name.rpartition(":")[2]):
        yield field.invalid(path, name, f"not a valid clustertrustbundlename: {problem}")


def _certificate(source: Spec, path: str, _: str) -> Iterator[Cause]:
    signer, key_type = source.get("signerName", ""), source.get("keyType", "")
    yield from checks.signer_name(f"{path}.signerName", signer)
    yield from validate_user_annotations(source.get("userAnnotations") or {}, f"{path}.userAnnotations")
    if key_type not in _KEY_TYPES:
        yield field.not_supported(f"{path}.keyType", key_type, _KEY_TYPES)
    if (seconds := source.get("maxExpirationSeconds")) is not None:
        here, (shortest, longest) = f"{path}.maxExpirationSeconds", certificate_seconds(signer)
        if seconds < shortest:
            yield field.invalid(here, seconds, f"if provided, maxExpirationSeconds must be >= {shortest}")
        if seconds > longest:
            yield field.invalid(here, seconds, f"if provided, maxExpirationSeconds must be <= {longest}")
    files = [name for name in _CERTIFICATE_FILES if source.get(name)]
    for name in files:
        yield from checks.own_file(f"{path}.{name}", source[name])
    if not files:
        detail = "specify at least one of credentialBundlePath, keyPath, and certificateChainPath"
        yield field.required(path, detail)


def certificate_seconds(signer: str) -> tuple[int, int]:
    """The range of `maxExpirationSeconds`, which is smaller for the signers of Kubernetes itself."""
    is_reserved = f".{signer.partition('/')[0]}".endswith(".kubernetes.io")
    return SHORTEST_CERTIFICATE, _LONGEST_OF_KUBERNETES if is_reserved else _LONGEST_CERTIFICATE


def validate_user_annotations(annotations: Mapping[str, str], path: str) -> Iterator[Cause]:
    """Validate the annotations that a pod passes to its signer. Each key needs a domain."""
    for key in map(str.lower, annotations):
        if not key:
            yield field.required(path)
        elif meta.qualified_name(key):
            yield from common.qualified(path, key)
        elif "/" not in key:
            yield field.invalid(path, key, 'must be a domain-prefixed key (such as "acme.io/foo")')
    if sum(len(f"{key}{value}".encode()) for key, value in annotations.items()) > meta.ANNOTATIONS_LIMIT:
        yield field.too_long(path, meta.ANNOTATIONS_LIMIT)


_RULES = {
    "secret": _keys,
    "configMap": _keys,
    "downwardAPI": _fields,
    "serviceAccountToken": _token,
    "clusterTrustBundle": _bundle,
    "podCertificate": _certificate,
}
