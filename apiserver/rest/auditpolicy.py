"""The audit policy (`audit.k8s.io/v1` Policy): decides how much of each request is recorded.

The first matching rule decides. If no rule matches, nothing is recorded.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from apimachinery import meta
from apimachinery.userfiles import configfile
from apiserver.auth.authorize import Attributes

LEVELS = ("None", "Metadata", "Request", "RequestResponse")
RECEIVED, STARTED, COMPLETE, PANIC = STAGES = (
    "RequestReceived",
    "ResponseStarted",
    "ResponseComplete",
    "Panic",
)
_RULE = {
    "level": str,
    "users": [str],
    "userGroups": [str],
    "verbs": [str],
    "resources": [{"group": str, "resources": [str], "resourceNames": [str]}],
    "namespaces": [str],
    "nonResourceURLs": [str],
    "omitStages": [str],
    "omitManagedFields": bool,
}
SCHEMA = {"metadata": dict, "rules": [_RULE], "omitStages": [str], "omitManagedFields": bool}
Names = frozenset[str]


class PolicyError(ValueError):
    """The error for an invalid policy file. The text names the faults."""


class Record(NamedTuple):
    """The audit settings for one request: level, omitted stages, and whether managedFields are left out."""

    level: str
    omitted: Names = frozenset()  # stages
    omits_managers: bool = False


class Resources(NamedTuple):
    group: str
    resources: Names
    names: Names

    def match(self, wanted: Attributes) -> bool:
        if self.group not in (wanted.group, "*"):
            return False
        if not self.resources:
            return True
        if self.names and wanted.name not in self.names:
            return False
        part = wanted.subresource
        whole = f"{wanted.resource}/{part}" if part else wanted.resource
        spelled = {"*", whole, f"{wanted.resource}/*", *({f"*/{part}"} if part else ())}
        return not spelled.isdisjoint(self.resources)


@dataclass(frozen=True, slots=True)
class Rule:
    record: Record
    users: Names = frozenset()
    groups: Names = frozenset()
    verbs: Names = frozenset()
    namespaces: Names = frozenset()
    resources: tuple[Resources, ...] = ()
    paths: tuple[str, ...] = ()

    def matches(self, wanted: Attributes) -> bool:
        if self.users and wanted.user.name not in self.users:
            return False
        if self.groups and self.groups.isdisjoint(wanted.user.groups):
            return False
        if self.verbs and wanted.verb not in self.verbs:
            return False
        if self.namespaces or self.resources:
            if not wanted.is_resource or (self.namespaces and wanted.namespace not in self.namespaces):
                return False
            return not self.resources or any(each.match(wanted) for each in self.resources)
        if self.paths:
            return not wanted.is_resource and any(_covers(path, wanted.path) for path in self.paths)
        return True


def _covers(pattern: str, path: str) -> bool:
    return pattern in ("*", path) or (pattern.endswith("*") and path.startswith(pattern.rstrip("*")))


class Policy:
    def __init__(self, rules: Sequence[Rule], otherwise: Record | None = None) -> None:
        self._rules = tuple(rules)
        self._otherwise = otherwise or Record("None")

    def record(self, wanted: Attributes) -> Record:
        return next((rule.record for rule in self._rules if rule.matches(wanted)), self._otherwise)


METADATA = Policy((), Record("Metadata", frozenset({RECEIVED})))
"""The policy without a policy file: one event with metadata for each request."""


def load(path: str) -> Policy:
    """Read a policy file. As upstream, an unknown field is only a warning. Raises PolicyError and OSError."""
    file = configfile.load(path, PolicyError, lenient=True)
    with file.locating(PolicyError):
        file.check_type("Policy", ["audit.k8s.io/v1"])
        document = file.decode(SCHEMA)
        rules = document.get("rules")
        if not rules:
            raise ValueError("rules: a policy needs at least one rule")
        flaws = list(_stage_flaws(document.get("omitStages"), "omitStages"))
        for index, rule in enumerate(rules):
            flaws += _flaws(rule, f"rules[{index}]")
        if flaws:
            raise ValueError("; ".join(flaws))
    omitted = frozenset(document.get("omitStages") or ())
    return Policy([_rule(rule, omitted, bool(document.get("omitManagedFields"))) for rule in rules])


def _rule(given: Mapping[str, Any], omitted: Names, omits_managers: bool) -> Rule:
    def names(key: str) -> Names:
        return frozenset(given.get(key) or ())

    managers = given.get("omitManagedFields")
    record = Record(
        given["level"], omitted | names("omitStages"), omits_managers if managers is None else bool(managers)
    )
    resources = tuple(
        Resources(
            each.get("group") or "",
            frozenset(each.get("resources") or ()),
            frozenset(each.get("resourceNames") or ()),
        )
        for each in given.get("resources") or ()
    )
    paths = tuple(given.get("nonResourceURLs") or ())
    return Rule(
        record, names("users"), names("userGroups"), names("verbs"), names("namespaces"), resources, paths
    )


def _flaws(rule: Mapping[str, Any], where: str) -> Iterator[str]:
    if rule.get("level") not in LEVELS:
        yield f"{where}.level must be one of {', '.join(LEVELS)}"
    yield from _stage_flaws(rule.get("omitStages"), f"{where}.omitStages")
    paths = rule.get("nonResourceURLs") or ()
    if paths and (rule.get("resources") or rule.get("namespaces")):
        yield f"{where}.nonResourceURLs: a rule is for resources or for other paths, not for both"
    for path in paths:
        if path != "*" and (not path.startswith("/") or "*" in path[:-1]):
            yield f"{where}.nonResourceURLs: {path!r} must begin with '/' and may hold '*' at its end only"
    for at, each in enumerate(rule.get("resources") or ()):
        if each.get("group", "") not in ("", "*") and (problems := meta.dns1123_subdomain(each["group"])):
            yield f"{where}.resources[{at}].group: {problems[0]}"
        if each.get("resourceNames") and not each.get("resources"):
            yield f"{where}.resources[{at}].resourceNames needs resources"


def _stage_flaws(stages: Any, where: str) -> Iterator[str]:
    for stage in stages or ():
        if stage not in STAGES:
            yield f"{where}: {stage!r} is none of {', '.join(STAGES)}"
