"""Matches calls with the `matchResources` of policies and the rules of webhooks.

With `matchPolicy: Equivalent`, a rule for one version of a resource also matches its other versions. The
object is then converted to the version in the rule.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from apimachinery.schema.decode import decode
from apimachinery.schema.encode import complete
from apimachinery.scheme import Kind
from apiserver.admission.base import Context
from apiserver.admission.webhookrules import matches
from apiserver.extensions.serving import CustomKind
from apiserver.registry.call import Call
from apiserver.registry.patching import clone

Rules = Sequence[Mapping[str, Any]]


class Matcher:
    """The matcher for one call."""

    def __init__(self, context: Context, call: Call) -> None:
        self._context = context
        self._call = call

    async def match(self, resources: Mapping[str, Any]) -> Call | None:
        """The call in the version of the matching rule; None if no rule matches."""
        if not await selected(self._context, resources, self._call) or self._excluded(resources):
            return None
        exact = resources.get("matchPolicy") == "Exact"
        return await as_matched(self._context, self._call, resources.get("resourceRules") or (), exact=exact)

    async def match_within(self, resources: Mapping[str, Any]) -> bool:
        """True if the call matches `matchResources` of a binding.

        Without rules in it, only the selectors and `excludeResourceRules` count.
        """
        if not resources.get("resourceRules"):
            return await selected(self._context, resources, self._call) and not self._excluded(resources)
        return await self.match(resources) is not None

    def _excluded(self, resources: Mapping[str, Any]) -> bool:
        call, rules = self._call, resources.get("excludeResourceRules") or ()
        others = (
            () if resources.get("matchPolicy") == "Exact" else self._context.scheme.equivalents(call.kind)
        )
        return any(_rule(rule, replace(call, kind=kind)) for rule in rules for kind in (call.kind, *others))


async def selected(context: Context, given: Mapping[str, Any], call: Call) -> bool:
    """True if `namespaceSelector` and `objectSelector` match the call."""
    if call.kind.namespaced or call.is_for("", "namespaces"):
        labels, wanted = await _namespace_labels(context, call), given.get("namespaceSelector")
        if wanted and not selectors.label_selector_from(wanted).matches(labels):
            return False
    if not given.get("objectSelector"):
        return True  # matches objects without metadata too
    selector = selectors.label_selector_from(given["objectSelector"])
    found = [obj for obj in (call.obj, call.old) if obj is not None and "metadata" in obj]
    return any(selector.matches(o.labels(obj)) for obj in found)


async def _namespace_labels(context: Context, call: Call) -> Mapping[str, str]:
    if call.is_for("", "namespaces"):
        return o.labels(call.obj or call.old or {"metadata": {}})
    namespaces = context.objects("", "namespaces")
    if namespaces.get(call.namespace) is None:  # another server may just have stored it
        await context.registry.reader.reach("")
    found = namespaces.get(call.namespace)
    return found.labels if found else {}


async def as_matched(context: Context, call: Call, rules: Rules, *, exact: bool) -> Call | None:
    """The call in the version of a matching rule.
    Its own version comes first, then (unless `exact`) others with the same storage.
    """
    if any(_rule(rule, call) for rule in rules):
        return _with_empty_fields(call)
    if exact:
        return None
    for kind in context.scheme.equivalents(call.kind):
        other = replace(call, kind=kind)
        if any(_rule(rule, other) for rule in rules):
            _with_empty_fields(call)
            if call.body is None:
                other.obj = await converted(call.obj, call.kind, kind)
                other.old = await converted(call.old, call.kind, kind)
            return other
    return None


def _with_empty_fields(call: Call) -> Call:
    """Add what Go's encoder always writes. A webhook's patch may rely on `resources: {}` being there."""
    if call.obj is not None:
        complete(call.object_kind, call.obj)
    return call


def _rule(rule: Mapping[str, Any], call: Call) -> bool:
    names = rule.get("resourceNames") or ()
    return matches(rule, call) and (not names or call.name in names)


async def converted(obj: Object | None, source: Kind, target: Kind) -> Object | None:
    """A copy of an object in another version of its kind. Raises StatusError if the conversion fails."""
    if obj is None or source is target:
        return obj
    out = clone(obj)
    if source.converter is not None:
        out = (await source.converter.convert([out], target.api_version))[0]
    elif source.to_storage is not None:
        out = source.to_storage(out)
    if target.from_storage is not None:
        out = target.from_storage(out)
    return {**out, "kind": target.kind, "apiVersion": target.api_version}


async def take(call: Call, seen: Call, changed: Object) -> None:
    """Replace the object of the call by `changed`, the result of admission for `seen.obj`.

    `changed` is checked against its schema and gets defaults, like an object in a request. Raises StatusError
    if it does not fit its type.
    """
    kind = seen.object_kind
    decoded, _ = decode(kind, changed, strict="Ignore")
    decoded |= {"kind": kind.kind, "apiVersion": kind.api_version}
    if isinstance(kind, CustomKind):
        kind.prune(decoded)
    if call.verb != "connect" and not decoded.get("metadata"):
        decoded["metadata"] = {}
    obj = await converted(decoded, kind, call.object_kind) or decoded
    call.object_kind.strategy.default(obj)
    call.obj = complete(call.object_kind, obj)
