"""The types of PATCH: JSON Patch (RFC 6902), JSON Merge Patch (RFC 7386) and strategic merge patch."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import orjson

from apimachinery import codec, errors, field, gotext
from apimachinery.objects import Object
from apimachinery.patch import json as json_patch
from apimachinery.patch import merge, strategic
from apimachinery.schema.decode import definition_of
from apimachinery.scheme import Kind
from apiserver.request import negotiate

Apply = Callable[[Object], Object]

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"
SUPPORTED = (JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH, APPLY_PATCH)


def clone(obj: Object) -> Object:
    copy: Object = orjson.loads(orjson.dumps(obj))
    return copy


@dataclass(slots=True)
class Patch:
    """A parsed PATCH body: a function of the object.
    `duplicates` are texts about its duplicate keys. `strategic` is the document of a strategic merge patch.
    """

    apply: Apply
    duplicates: tuple[str, ...] = ()
    strategic: Object | None = None

    def __call__(self, obj: Object) -> Object:
        return self.apply(obj)

    def misfit(self, made: Object, why: str) -> errors.StatusError:
        """A 422: the patched object does not fit its kind.
        As in Kubernetes, the message shows a strategic patch itself, and for other types the patched object.
        """
        shown = orjson.dumps(made).decode() if self.strategic is None else gotext.plain(self.strategic)
        detail = why.partition(" cannot be handled as a ")[2].partition(": ")[2]
        return errors.invalid("", "", "", [field.invalid("patch", shown, detail if STRICT in why else why)])


STRICT = "strict decoding error: "


def parse(body: bytes, header: str, kind: Kind, strictness: str = "Ignore") -> Patch:
    """Parse the body of a PATCH. Raises 400 for a malformed one, 415 for an unknown type."""
    media = negotiate.strip_parameters(header)
    if media not in SUPPORTED or media == APPLY_PATCH:
        listed = ", ".join(SUPPORTED)
        raise errors.unsupported_media_type(
            f'"{media}" is not supported for patch, supported types: {listed}'
        )
    try:
        document, found = codec.parse_json(body, find_duplicates=strictness != "Ignore")
    except errors.StatusError as error:
        raise errors.bad_request(
            f"invalid JSON patch: {error.message.partition('; ')[2] or error.message}"
        ) from None
    duplicates = tuple(map(str, found))  # without their places, which are not those of the patched object
    if media == JSON_PATCH:
        problems = codec.in_order(found, _unknown_members(document))
        duplicates = tuple(f"json patch {text}" for text in problems)
        return Patch(lambda obj: json_patch.apply(obj, document), duplicates)
    if media == MERGE_PATCH:
        return Patch(lambda obj: merge.apply(obj, document), duplicates)
    if isinstance(document, dict):  # kind and apiVersion cannot change
        document = {name: value for name, value in document.items() if name not in ("kind", "apiVersion")}
    document = codec.whole_numbers(document)  # Kubernetes merges these patches as untyped numbers
    definition = definition_of(kind.group, kind.version, kind.kind)
    return Patch(lambda obj: strategic.apply(obj, document, definition), duplicates, document)


def _unknown_members(operations: Any) -> dict[str, str]:
    """A text for each misspelt member of a JSON patch, by its path."""
    unknown = {}
    for at, operation in enumerate(operations if isinstance(operations, list) else ()):
        for name in operation if isinstance(operation, dict) else ():
            if name not in ("op", "path", "from", "value"):
                unknown[f"[{at}].{name}"] = f'unknown field "[{at}].{name}"'
    return unknown


def is_apply(header: str) -> bool:
    """True if a PATCH is a server-side apply."""
    return negotiate.strip_parameters(header) == APPLY_PATCH


def parse_apply(body: bytes, strictness: str, warnings: list[str]) -> Object:
    """Parse the configuration of an apply: YAML or JSON.
    Raises 400 for a malformed one, and for duplicate keys if `strictness` is "Strict".
    """
    document, duplicates = codec.parse_yaml_or_json(body, find_duplicates=strictness != "Ignore")
    if not isinstance(document, dict):
        raise errors.bad_request("error decoding patch: an applied configuration is an object")
    if duplicates and strictness == "Strict":
        faults = "\n  ".join(["error converting YAML to JSON: yaml: unmarshal errors:", *duplicates])
        raise errors.bad_request(f"error strict decoding patch: {faults}")
    if strictness == "Warn":
        warnings += duplicates
    return document


def check_applied_type(config: Object, api_version: str, kind: str) -> None:
    """Check apiVersion and kind of an applied configuration. Raises 400."""
    given = str(config.get("apiVersion") or ""), str(config.get("kind") or "")
    if given != (api_version, kind):
        group, _, version = given[0].rpartition("/")
        raise errors.bad_request(f"invalid object type: {group}/{version}, Kind={given[1]}")
