"""RBAC's escalation check: users cannot grant permissions that they do not have.

Exceptions are users who may `escalate` (for roles) or `bind` (for bindings).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.admission.base import Plugin, forbid
from apiserver.auth.authorize import Attributes
from apiserver.auth.rbacauthorizer import GROUP
from apiserver.auth.rbaccovers import uncovered
from apiserver.auth.rbacindex import ROLE_KINDS
from apiserver.auth.rules import Rule, rules_of
from apiserver.registry.call import Call
from apiserver.request.user import MASTERS

EVERYTHING = (Rule(("*",), ("*",), ("*",)), Rule(("*",), paths=("*",)))
ROLES, BINDINGS = ("roles", "clusterroles"), ("rolebindings", "clusterrolebindings")


_COLLECTION = ("ownerReferences", "finalizers", "managedFields", "resourceVersion")
"""Metadata that the garbage collector changes. Labels grant permissions: other roles gather rules by them."""


class EscalationCheck(Plugin):
    """The plugin for this check. It is always on and cannot be disabled."""

    resources = (*ROLES, *BINDINGS)

    def handles(self, call: Call) -> bool:
        return call.kind.group == GROUP and call.obj is not None and MASTERS not in call.user.groups

    async def mutate(self, call: Call) -> None:
        """Changes nothing. As in Kubernetes, the check comes after all changes and before validation."""
        assert call.obj is not None
        if changes_only_gc_fields(call):
            return
        try:
            self._verify(call, call.obj)
        except errors.StatusError:  # another server may just have stored the role, or the user's permissions
            await self.context.registry.reader.reach("")
            self._verify(call, call.obj)

    def _verify(self, call: Call, obj: Object) -> None:
        # The permission is checked with the name in the URL, and a POST has none.
        name_in_url = "" if call.verb == "create" else call.name
        if call.kind.resource in BINDINGS:
            self._binding(call, obj.get("roleRef") or {})
        elif not self._may(call, "escalate", call.kind.resource, name_in_url):
            self._check(call, rules_of(obj))
            # An aggregated role may get any rule later.
            gathers = any(each.get("aggregationRule") for each in (call.old or {}, obj))
            if gathers and self._missing(call, EVERYTHING):
                raise forbid(call, "must have cluster-admin privileges to use the aggregationRule")

    def _binding(self, call: Call, role: Object) -> None:
        kind, name = role.get("kind", ""), role.get("name", "")
        if self._may(call, "bind", "clusterroles" if kind == "ClusterRole" else "roles", name):
            return
        if kind == "Role" and not call.namespace:
            raise errors.bad_request("Namespace parameter required.")
        rules = self.context.rbac.index.role(kind, call.namespace, name)
        if rules is not None:
            self._check(call, rules)
        elif kind in ROLE_KINDS:  # validation refuses other kinds
            raise errors.not_found(GROUP, call.kind.resource, name)

    def _may(self, call: Call, verb: str, resource: str, name: str) -> bool:
        return self.context.authorizer.allows(
            Attributes(call.user, verb, GROUP, resource, call.namespace, name)
        )

    def _missing(self, call: Call, rules: Sequence[Rule]) -> list[Rule]:
        return uncovered(rules, self.context.rbac.rules_for(call.user, call.namespace))

    def _check(self, call: Call, rules: Sequence[Rule]) -> None:
        if missing := self._missing(call, rules):
            raise forbid(call, _message(call, missing))


def changes_only_gc_fields(call: Call) -> bool:
    """True for an update that changes at most what the garbage collector needs to change."""
    return call.old is not None and call.obj is not None and _significant(call.old) == _significant(call.obj)


def _significant(obj: Object) -> Object:
    """The object without the fields that may change without a check."""
    metadata = {name: value for name, value in obj["metadata"].items() if name not in _COLLECTION}
    return {**obj, "metadata": metadata}


def _message(call: Call, missing: list[Rule]) -> str:
    listed = "\n".join(sorted({_describe(rule.as_dict()) for rule in missing}))
    groups = " ".join(f'"{group}"' for group in call.user.groups)
    return (
        f'user "{call.user.name}" (groups=[{groups}]) is attempting to grant RBAC permissions not '
        f"currently held:\n{listed}"
    )


def _describe(rule: dict[str, Any]) -> str:
    names = (
        ("apiGroups", "APIGroups"),
        ("resources", "Resources"),
        ("resourceNames", "ResourceNames"),
        ("nonResourceURLs", "NonResourceURLs"),
        ("verbs", "Verbs"),
    )
    parts = [
        f"{title}:[{' '.join(f'{chr(34)}{value}{chr(34)}' for value in rule[key])}]"
        for key, title in names
        if key in rule
    ]
    return "{" + ", ".join(parts) + "}"
