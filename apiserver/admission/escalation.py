"""RBAC's escalation check: users cannot grant permissions that they do not have.

Exceptions are users who may `escalate` (for roles) or `bind` (for bindings).
"""

from __future__ import annotations

from typing import Any

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.admission.base import Plugin, forbid
from apiserver.auth.authorize import Attributes
from apiserver.auth.rules import Rule, rules_of, uncovered
from apiserver.registry.call import Call
from apiserver.request.user import MASTERS

GROUP = "rbac.authorization.k8s.io"
EVERYTHING = (Rule(("*",), ("*",), ("*",)), Rule(("*",), paths=("*",)))
ROLES, BINDINGS = ("roles", "clusterroles"), ("rolebindings", "clusterrolebindings")


_COLLECTION = ("ownerReferences", "finalizers", "managedFields", "resourceVersion")
"""Metadata that the garbage collector changes. Labels grant permissions: other roles gather rules by them."""


class EscalationCheck(Plugin):
    """The plugin for this check. It is always on and cannot be disabled."""

    resources = (*ROLES, *BINDINGS)

    def handles(self, call: Call) -> bool:
        return call.kind.group == GROUP and call.obj is not None and MASTERS not in call.user.groups

    async def validate(self, call: Call) -> None:
        assert call.obj is not None
        if call.old is not None and _significant(call.old) == _significant(call.obj):
            return
        try:
            self._verify(call, call.obj)
        except errors.StatusError:  # another server may just have stored the role, or the user's rights
            await self.context.registry.reader.reach("")
            self._verify(call, call.obj)

    def _verify(self, call: Call, obj: Object) -> None:
        if call.kind.resource in ROLES:
            # An aggregated role may get any rule later.
            gathers = any(each.get("aggregationRule") for each in (call.old or {}, obj))
            wanted = [*rules_of(obj), *(EVERYTHING if gathers else ())]
            self._check(call, "escalate", call.kind.resource, call.name, wanted)
        elif call.kind.resource in BINDINGS:
            ref = obj.get("roleRef") or {}
            resource = "clusterroles" if ref.get("kind") == "ClusterRole" else "roles"
            rules = self.context.rbac.role_rules(ref.get("kind", ""), call.namespace, ref.get("name", ""))
            self._check(call, "bind", resource, ref.get("name", ""), rules)

    def _check(self, call: Call, verb: str, resource: str, name: str, rules: list[Rule] | None) -> None:
        """Raises 403 for missing permissions.
        If `rules` is None, the role does not exist; then only a user with the verb may continue.
        """
        may = Attributes(call.user, verb, GROUP, resource, call.namespace, name)
        if self.context.authorizer.allows(may):
            return
        if rules is None:
            raise errors.not_found(GROUP, call.kind.resource, name)
        missing = uncovered(rules, self.context.rbac.rules_for(call.user, call.namespace))
        if missing:
            raise forbid(call, _words(call, missing))


def _significant(obj: Object) -> Object:
    """The object without the fields that may change without a check."""
    metadata = {name: value for name, value in obj["metadata"].items() if name not in _COLLECTION}
    return {**obj, "metadata": metadata}


def _words(call: Call, missing: list[Rule]) -> str:
    listed = "\n".join(sorted({_shown(rule.as_dict()) for rule in missing}))
    groups = " ".join(f'"{group}"' for group in call.user.groups)
    return (
        f'user "{call.user.name}" (groups=[{groups}]) is attempting to grant RBAC permissions not '
        f"currently held:\n{listed}"
    )


def _shown(rule: dict[str, Any]) -> str:
    names = (
        ("apiGroups", "APIGroups"),
        ("resources", "Resources"),
        ("resourceNames", "ResourceNames"),
        ("nonResourceURLs", "NonResourceURLs"),
        ("verbs", "Verbs"),
    )
    parts = [
        f"{title}:[{', '.join(f'{chr(34)}{value}{chr(34)}' for value in rule[key])}]"
        for key, title in names
        if key in rule
    ]
    return "{" + ", ".join(parts) + "}"
