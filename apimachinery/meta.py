"""The rules for an object's metadata, and generated names.

Rules and messages are those of `k8s.io/apimachinery/pkg/api/validation`
(ObjectMeta) and `util/validation` (names).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from random import Random
from typing import Any

from apimachinery import field, objects
from apimachinery.errors import Cause
from apimachinery.memo import remembered
from apimachinery.scheme import Kind

NAME_LIMIT = 253
LABEL_LIMIT = 63
ANNOTATIONS_LIMIT = 256 * 1024  # bytes over all keys and values
GENERATED_SUFFIX = 5
SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"  # without vowels, 0, 1 and 3, so that no words appear

_LABEL = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_SUBDOMAIN = _LABEL + r"(\." + _LABEL + ")*"
_LABEL_1035 = "[a-z]([-a-z0-9]*[a-z0-9])?"
_QUALIFIED = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_LABEL_VALUE = f"({_QUALIFIED})?"

_match_label = re.compile(_LABEL).fullmatch
_match_subdomain = re.compile(_SUBDOMAIN).fullmatch
_match_label_1035 = re.compile(_LABEL_1035).fullmatch
_match_qualified = re.compile(_QUALIFIED).fullmatch
_match_label_value = re.compile(_LABEL_VALUE).fullmatch

_LABEL_TEXT = (
    "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must "
    "start and end "
    f"with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '{_LABEL}')"
)
_SUBDOMAIN_TEXT = (
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and "
    "must start "
    f"and end with an alphanumeric character (e.g. 'example.com', regex used for validation is "
    f"'{_SUBDOMAIN}')"
)
_LABEL_1035_TEXT = (
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an "
    "alphabetic character, "
    "and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is "
    f"'{_LABEL_1035}')"
)
_QUALIFIED_TEXT = (
    "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an "
    "alphanumeric character "
    f"(e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '{_QUALIFIED}')"
)
_LABEL_VALUE_TEXT = (
    "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and "
    "must start and "
    "end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for "
    "validation is "
    f"'{_LABEL_VALUE}')"
)


# -- names --------------------------------------------------------------------------------------------------


def generate_name(base: str, rng: Random) -> str:
    """`base` and five random letters, shortened so that the name fits
    into a label (`names.SimpleNameGenerator`).
    """
    suffix = "".join(rng.choices(SUFFIX_ALPHABET, k=GENERATED_SUFFIX))
    return base[: LABEL_LIMIT - GENERATED_SUFFIX] + suffix


def _too_long(limit: int, unit: str = "characters") -> str:
    return f"must be no more than {limit} {unit}"


def dns1123_label(value: str) -> list[str]:
    """The faults of `value` as an RFC 1123 label; empty if it is valid.
    The next functions work in the same way.
    """
    found = [] if len(value) <= LABEL_LIMIT else [_too_long(LABEL_LIMIT)]
    if not _match_label(value):
        found.append("must not contain dots" if _match_subdomain(value) else _LABEL_TEXT)
    return found


def dns1123_subdomain(value: str) -> list[str]:
    found = [] if len(value) <= NAME_LIMIT else [_too_long(NAME_LIMIT)]
    if not _match_subdomain(value):
        found.append(_SUBDOMAIN_TEXT)
    return found


def dns1035_label(value: str) -> list[str]:
    found = [] if len(value) <= LABEL_LIMIT else [_too_long(LABEL_LIMIT)]
    if not _match_label_1035(value):
        found.append(_LABEL_1035_TEXT)
    return found


def path_segment(value: str) -> list[str]:
    """The faults of a name that only has to be valid in a URL path (RBAC objects)."""
    if value in (".", ".."):
        return [f"may not be '{value}'"]
    return [f"may not contain '{mark}'" for mark in ("/", "%") if mark in value]


@remembered(4096)
def qualified_name(value: str) -> Sequence[str]:
    """The faults of `[dns-subdomain/]name`, the format of label keys, annotation keys,
    finalizers and resource names.
    """
    prefix, slash, name = value.rpartition("/")
    found: list[str] = []
    if "/" in prefix:
        return (
            f"a valid label key {_QUALIFIED_TEXT} with an optional DNS subdomain prefix and '/' "
            "(e.g. 'example.com/MyName')",
        )
    if slash:
        if not prefix:
            found.append("prefix part must be non-empty")
        else:
            found += [f"prefix part {text}" for text in dns1123_subdomain(prefix)]
    if not name:
        found.append("name part must be non-empty")
    elif len(name) > LABEL_LIMIT:
        found.append(f"name part {_too_long(LABEL_LIMIT, 'bytes')}")
    if not _match_qualified(name):
        found.append(f"name part {_QUALIFIED_TEXT}")
    return tuple(found)


@remembered(4096)
def label_value(value: str) -> Sequence[str]:
    found = [] if len(value) <= LABEL_LIMIT else [_too_long(LABEL_LIMIT, "bytes")]
    if not _match_label_value(value):
        found.append(_LABEL_VALUE_TEXT)
    return tuple(found)


NAME_RULES: Mapping[str, Callable[[str], list[str]]] = {
    "subdomain": dns1123_subdomain,
    "label": dns1123_label,
    "label-1035": dns1035_label,
    "path-segment": path_segment,
}


# -- rules --------------------------------------------------------------------------------------------------


def validate_labels(labels: Mapping[str, str], path: str) -> Iterator[Cause]:
    for key, value in labels.items():
        for text in qualified_name(key):
            yield field.invalid(path, key, text)
        for text in label_value(value):
            yield field.invalid(path, value, text)


def validate_annotations(annotations: Mapping[str, str], path: str) -> Iterator[Cause]:
    size = 0
    for key, value in annotations.items():
        for text in qualified_name(key.lower()):
            yield field.invalid(path, key, text)
        size += len(key.encode()) + len(value.encode())
    if size > ANNOTATIONS_LIMIT:
        yield field.too_long(path, ANNOTATIONS_LIMIT)


_STANDARD_FINALIZERS = frozenset({"kubernetes", "orphan", "foregroundDeletion"})


def validate_finalizer(name: str, path: str, own_path: str = "") -> Iterator[Cause]:
    """A finalizer must be a qualified name.
    It needs a domain unless it is a standard one; that fault is reported at `own_path`.
    """
    for text in qualified_name(name):
        yield field.invalid(path, name, text)
    if "/" not in name and name not in _STANDARD_FINALIZERS:
        detail = "name is neither a standard finalizer name nor is it fully qualified"
        yield field.invalid(own_path or path, name, detail)


def validate_finalizers(names: Sequence[str], path: str) -> Iterator[Cause]:
    for at, name in enumerate(names):
        yield from validate_finalizer(name, path, f"{path}[{at}]")
    if {"orphan", "foregroundDeletion"} <= set(names):
        detail = 'finalizer "orphan" and "foregroundDeletion" cannot be both set'
        yield field.invalid(path, list(names), detail)


def validate_owner_references(refs: Sequence[Mapping[str, Any]], path: str) -> Iterator[Cause]:
    controller = ""
    for at, ref in enumerate(refs):
        here, api_version = f"{path}[{at}]", str(ref.get("apiVersion", ""))
        if api_version.endswith("/") or api_version.count("/") > 1:
            yield field.invalid(f"{here}.apiVersion", api_version, "must be <group>/<version> or <version>")
        for name in ("apiVersion", "kind", "name", "uid"):
            if not ref.get(name):
                yield field.required(f"{here}.{name}", "must not be empty")
        if api_version == "v1" and ref.get("kind") == "Event":
            yield field.invalid(here, dict(ref), "/v1, Kind=Event is disallowed from being an owner")
        if not ref.get("controller"):
            continue
        if controller:
            detail = (
                'Only one reference can have Controller set to true. Found "true" in references for '
                f"{controller} and {ref.get('name', '')}"
            )
            yield field.invalid(path, [dict(item) for item in refs], detail)
        controller = str(ref.get("name", ""))


def mask_trailing_dash(prefix: str) -> str:
    """A name's prefix may end with a dash. As in Kubernetes, the character before it is not checked."""
    return prefix[:-2] + "a" if len(prefix) > 1 and prefix.endswith("-") else prefix


def _name_causes(meta: Mapping[str, Any], kind: Kind) -> Iterator[Cause]:
    rule = NAME_RULES[kind.name_rule]
    prefix = meta.get("generateName")
    if prefix:
        for text in rule(mask_trailing_dash(prefix)):
            yield field.invalid("metadata.generateName", prefix, text)
    name = meta.get("name")
    if not name:
        yield field.required("metadata.name", "name or generateName is required")
        return
    for text in rule(name):
        yield field.invalid("metadata.name", name, text)


def _namespace_causes(meta: Mapping[str, Any], kind: Kind) -> Iterator[Cause]:
    namespace = meta.get("namespace")
    if not kind.namespaced:
        if namespace:
            yield field.forbidden("metadata.namespace", "not allowed on this type")
        return
    if not namespace:
        yield field.required("metadata.namespace")
        return
    for text in dns1123_label(namespace):
        yield field.invalid("metadata.namespace", namespace, text)


def validate_object_meta(obj: Mapping[str, Any], kind: Kind) -> list[Cause]:
    """All rules for the metadata of an object of this kind."""
    meta = objects.meta(obj)
    causes = [*_name_causes(meta, kind), *_namespace_causes(meta, kind)]
    if labels := meta.get("labels"):
        causes += validate_labels(labels, "metadata.labels")
    if annotations := meta.get("annotations"):
        causes += validate_annotations(annotations, "metadata.annotations")
    if refs := meta.get("ownerReferences"):
        causes += validate_owner_references(refs, "metadata.ownerReferences")
    if finalizers := meta.get("finalizers"):
        causes += validate_finalizers(finalizers, "metadata.finalizers")
    return causes


_IMMUTABLE = (
    "name",
    "namespace",
    "uid",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
)


def validate_object_meta_update(new: Mapping[str, Any], old: Mapping[str, Any]) -> list[Cause]:
    """The fields of the metadata that an update cannot change (api/validation.ValidateObjectMetaUpdate)."""
    fresh, stored = objects.meta(new), objects.meta(old)
    causes = [
        field.immutable(f"metadata.{name}", fresh.get(name))
        for name in _IMMUTABLE
        if fresh.get(name) != stored.get(name)
    ]
    if stored.get("deletionTimestamp"):
        added = sorted(set(fresh.get("finalizers") or ()) - set(stored.get("finalizers") or ()))
        if added:
            listed = ", ".join(field.quote(name) for name in added)
            detail = (
                "no new finalizers can be added if the object is being deleted, "
                f"found new finalizers []string{{{listed}}}"
            )
            causes.append(field.forbidden("metadata.finalizers", detail))
    return causes
