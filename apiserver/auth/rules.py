"""The rules of roles, as tuples. `rbac` says what a rule allows."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

ALL = "*"


class Rule(NamedTuple):
    """One PolicyRule."""

    verbs: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()

    def as_dict(self) -> dict[str, Any]:
        out: dict[str, Any] = {"verbs": list(self.verbs)}
        pairs = (
            ("apiGroups", self.groups),
            ("resources", self.resources),
            ("resourceNames", self.names),
            ("nonResourceURLs", self.paths),
        )
        out.update({key: list(values) for key, values in pairs if values})
        return out


def from_dict(rule: Mapping[str, Any]) -> Rule:
    keys = ("verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs")
    return Rule(*(tuple(rule.get(key) or ()) for key in keys))


def rules_of(role: Mapping[str, Any]) -> list[Rule]:
    return [from_dict(rule) for rule in role.get("rules") or ()]
