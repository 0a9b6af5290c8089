"""Checks that the default values in a schema are valid. Pure."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apiserver.extensions import cel, embedded, structural, validation
from apiserver.extensions.structural import EMBEDDED, ENVELOPE, Schema


def causes(schema: Schema, path: str) -> Iterator[Cause]:
    """The problems with the defaults in a resource's root schema."""
    yield from _causes(schema, path, is_root=True)


def _causes(
    schema: Schema, path: str, *, is_root: bool = False, in_metadata: bool = False
) -> Iterator[Cause]:
    """As in Kubernetes, defaults below `additionalProperties` are not checked."""
    is_resource = is_root or bool(schema.get(EMBEDDED))
    in_metadata = in_metadata and not is_resource
    if schema.get("default") is not None:
        yield from _fits(schema, f"{path}.default", is_resource=is_resource, in_metadata=in_metadata)
    if isinstance(schema.get("items"), dict):
        yield from _causes(schema["items"], f"{path}.items", in_metadata=in_metadata)
    for name, member in (schema.get("properties") or {}).items():
        within = in_metadata or (is_resource and name in ENVELOPE)
        yield from _causes(member, f"{path}.properties[{name}]", in_metadata=within)


def _fits(schema: Schema, path: str, *, is_resource: bool, in_metadata: bool) -> Iterator[Cause]:
    given: Any = schema["default"]
    if not in_metadata:
        pruned = copy.deepcopy(given)
        structural.prune(pruned, schema, envelope=is_resource, is_default=True)
        if pruned != given:
            yield field.invalid(path, given, "must not have unknown fields")
    wrong = list(embedded.resources(given, schema, path, is_root=is_resource))
    if not wrong:
        wrong = list(validation.validate_part(given, schema, path))
    if not wrong and not in_metadata:
        # A default must pass both when an update keeps it, and when it is first set.
        rules = cel.compile_rules(schema, is_root=is_resource)
        wrong = list(rules.check(given, given, path, ratcheting=False)) or list(rules.check(given, path=path))
    yield from wrong
