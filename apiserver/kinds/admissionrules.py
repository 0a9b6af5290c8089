"""Validation that webhooks and policies share: their names, `rules` and `matchConstraints`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from apimachinery import field, selectors
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.objects import Object
from apimachinery.scheme import Strategy
from componentbase import features

FAILURE_POLICIES = ("Fail", "Ignore")
MATCH_POLICIES = ("Equivalent", "Exact")
OPERATIONS = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")
SCOPES = ("*", "Cluster", "Namespaced")
SELECTORS = ("namespaceSelector", "objectSelector")
_RULES = ("resourceRules", "excludeResourceRules")

REVIEW_RESOURCES = frozenset(
    {
        "selfsubjectreviews.authentication.k8s.io",
        "tokenreviews.authentication.k8s.io",
        "localsubjectaccessreviews.authorization.k8s.io",
        "selfsubjectaccessreviews.authorization.k8s.io",
        "selfsubjectrulesreviews.authorization.k8s.io",
        "subjectaccessreviews.authorization.k8s.io",
    }
)
"""Webhooks and policies skip these, so that a rule for all resources cannot break other servers' logins."""
STATIC_SUFFIX = ".static.k8s.io"
_RESERVED = (
    f'names ending with "{STATIC_SUFFIX}" are reserved for static manifest-based configurations '
    "and cannot be managed via the API"
)


def reserved_name_causes(obj: Object) -> Iterator[Cause]:
    if o.name(obj).endswith(STATIC_SUFFIX) and features.enabled("ManifestBasedAdmissionControlConfig"):
        yield field.invalid("metadata.name", o.name(obj), _RESERVED)


def reserving_static_names(strategy: Strategy) -> Strategy:
    """Refuse a new object with the name of a manifest. One that exists already only gets a warning."""

    def validate(obj: Object) -> Iterator[Cause]:
        yield from strategy.validate(obj)
        yield from reserved_name_causes(obj)

    def warnings(obj: Object, old: Object | None) -> Iterator[str]:
        if o.name(obj).endswith(STATIC_SUFFIX):
            yield f"metadata.name: {_RESERVED}"
        yield from strategy.warnings(obj, old)

    revalidate = strategy.revalidate or (lambda new, _old: strategy.validate(new))
    return replace(strategy, validate=validate, revalidate=revalidate, warnings=warnings)


def rule_causes(rule: Mapping[str, Any], path: str) -> Iterator[Cause]:
    """Validation of one rule, for webhooks and policies."""
    for name, what in (
        ("operations", "operations"),
        ("apiGroups", "API groups"),
        ("apiVersions", "API versions"),
    ):
        values = rule.get(name) or []
        if not values:
            yield field.required(f"{path}.{name}")
        if "*" in values and len(values) > 1:
            yield field.invalid(f"{path}.{name}", values, f"if '*' is present, must not specify other {what}")
    for at, operation in enumerate(rule.get("operations") or ()):
        yield from checks.supported(f"{path}.operations[{at}]", operation, OPERATIONS)
    for at, version in enumerate(rule.get("apiVersions") or ()):
        if not version:
            yield field.required(f"{path}.apiVersions[{at}]")
    yield from _resources(rule.get("resources") or [], f"{path}.resources")
    yield from checks.supported(f"{path}.scope", rule.get("scope"), SCOPES)


def _resources(names: Sequence[str], path: str) -> Iterator[Cause]:
    """`pods`, `pods/log`, `pods/*`, `*/scale`, `*` (no subresources) or `*/*`.
    No entry may include another.
    """
    if not names:
        yield field.required(path)
    all_of: set[str] = set()
    any_with: set[str] = set()
    for at, name in enumerate(names):
        resource, slash, sub = name.partition("/")
        if not name:
            yield field.required(f"{path}[{at}]")
        if not slash:
            continue
        if resource in all_of:
            detail = f"if '{resource}/*' is present, must not specify {name}"
            yield field.invalid(f"{path}[{at}]", name, detail)
        if sub in any_with:
            yield field.invalid(f"{path}[{at}]", name, f"if '*/{sub}' is present, must not specify {name}")
        if sub == "*":
            all_of.add(resource)
        if resource == "*":
            any_with.add(sub)
    if "*/*" in names and len(names) > 1:
        yield field.invalid(path, names, "if '*/*' is present, must not specify other resources")
    if "*" in names and any(name != "*" and name and "/" not in name for name in names):
        detail = "if '*' is present, must not specify other resources without subresources"
        yield field.invalid(path, names, detail)


# -- matchConstraints and matchResources --------------------------------------------------------------------


def default_match(match: Object | None) -> None:
    if match is None:
        return
    match.setdefault("matchPolicy", "Equivalent")
    for name in SELECTORS:
        match.setdefault(name, {})
    for name in _RULES:
        for rule in match.get(name) or ():
            rule.setdefault("scope", "*")


def match_causes(match: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from checks.supported(f"{path}.matchPolicy", match.get("matchPolicy"), MATCH_POLICIES)
    for name in SELECTORS:
        yield from selectors.validate_label_selector(match.get(name) or {}, f"{path}.{name}")
    for name in _RULES:
        for at, rule in enumerate(match.get(name) or ()):
            yield from _resource_names(rule.get("resourceNames") or (), f"{path}.{name}[{at}].resourceNames")
            yield from rule_causes(rule, f"{path}.{name}[{at}]")


def _resource_names(names: Sequence[str], path: str) -> Iterator[Cause]:
    duplicates = field.duplicate_indexes(names)
    for at, name in enumerate(names):
        yield from common.path_segment(f"{path}[{at}]", name)
        if at in duplicates:
            yield field.duplicate(f"{path}[{at}]", name)
