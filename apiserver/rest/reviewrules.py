"""Validation of access reviews (`pkg/apis/authorization/validation`)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import field, selectors
from apimachinery.errors import Cause

Spec = Mapping[str, Any]
_PLACES, _OTHER = "spec.resourceAttributes", "spec.nonResourceAttributes"
_ONE = "exactly one of nonResourceAttributes or resourceAttributes must be specified"


def validate(review: Mapping[str, Any], namespace: str, *, own: bool) -> Iterator[Cause]:
    """The faults in a review. `own`: it is about the caller.
    `namespace`: that of a local review, "" for others.
    """
    spec = review.get("spec") or {}
    resource, other = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
    if (resource is None) == (other is None):
        yield field.invalid("spec", other, _ONE)
    if not own and not spec.get("user") and not spec.get("groups"):
        yield field.invalid("spec.user", "", "at least one of user or group must be specified")
    for name, rule in (("fieldSelector", _field), ("labelSelector", selectors.validate_expression)):
        selector = (resource or {}).get(name)
        if selector is not None:
            yield from _selector(selector, f"{_PLACES}.{name}", rule)
    metadata = review.get("metadata") or {}
    if any(value for name, value in metadata.items() if name not in ("managedFields", "namespace")):
        yield field.invalid("metadata", dict(metadata), "must be empty")
    if namespace:
        where = (resource or {}).get("namespace") or ""
        if resource is not None and where != namespace:
            yield field.invalid(f"{_PLACES}.namespace", where, "must match metadata.namespace")
        if other is not None:
            yield field.invalid(_OTHER, other, "disallowed on this kind of request")


def _selector(selector: Spec, path: str, rule: Any) -> Iterator[Cause]:
    raw, requirements = selector.get("rawSelector"), selector.get("requirements")
    if raw and requirements:
        detail = "may not specified at the same time as requirements"
        yield field.invalid(f"{path}.rawSelector", raw, detail)
    if not raw and not requirements:
        detail = f"when {path} is specified, requirements or rawSelector is required"
        yield field.required(f"{path}.requirements", detail)
    for at, requirement in enumerate(requirements or ()):
        here = f"{path}.requirements[{at}]"
        # Unknown operators are accepted, because a newer client may use them.
        yield from (cause for cause in rule(requirement, here) if cause.field != f"{here}.operator")


def _field(requirement: Spec, path: str) -> Iterator[Cause]:
    if not requirement.get("key"):
        yield field.required(f"{path}.key", "must be specified")
    yield from selectors.validate_operator(
        requirement.get("operator", ""), requirement.get("values") or (), path
    )
