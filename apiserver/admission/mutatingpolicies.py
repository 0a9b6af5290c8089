"""MutatingAdmissionPolicy (KEP-3962): policies that change objects, before the webhooks run.

The result of an expression is merged into the object as by server-side apply, or applied as a JSON patch.
Policies run in the order of their names, and those from manifests first.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from apimachinery import codec, errors
from apimachinery.errors import StatusError
from apimachinery.managedfields import atomic, typecheck, walk
from apimachinery.objects import Object
from apimachinery.patch import json as json_patch
from apiserver.admission.bindings import BoundPolicies, Unconfigured
from apiserver.admission.expressions import Facts, met
from apiserver.admission.matching import Matcher, take
from apiserver.registry.call import Call
from componentbase.cel.expressions import Scope, policy_scope
from componentbase.cel.runtime import Failed, plain
from componentbase.cel.timeouts import with_timeout

# The fields that identify an object. A policy cannot change them.
FIXED = ("name", "namespace", "uid")


class MutatingAdmissionPolicy(BoundPolicies):
    policies = "mutatingadmissionpolicies"
    bindings = "mutatingadmissionpolicybindings"

    async def mutate(self, call: Call) -> None:
        """Run the policies in turn, each once for each of its bindings."""
        if call.obj is None:
            return
        for policy, bindings in self._bound_policies(call):
            for binding in bindings:
                who = ("policy", policy["metadata"]["name"], binding["metadata"]["name"])
                before = call.obj
                if call.reinvocation.should_invoke(who, before) and await self._carry_out(
                    call, policy, binding
                ):
                    call.reinvocation.record(who, policy["spec"].get("reinvocationPolicy"), before, call.obj)

    async def _carry_out(self, call: Call, policy: Object, binding: Object) -> bool:
        """Apply a policy for one binding. True if it matches the call."""
        matcher = Matcher(self.context, call)
        resources = binding["spec"].get("matchResources")
        if resources is not None and not await matcher.match_within(resources):
            return False
        seen = await matcher.match(policy["spec"].get("matchConstraints") or {})
        if seen is None or seen.obj is None:
            return False
        seen = replace(seen)  # it may be the call itself, which must get only a decoded object
        assert seen.obj is not None
        try:
            for params in self._params(policy["spec"], binding["spec"].get("paramRef"), call):
                seen.obj = await with_timeout(partial(self._mutated, seen, policy["spec"], params))
        except (Failed, Unconfigured, StatusError) as error:
            if policy["spec"].get("failurePolicy") == "Ignore":
                return True
            raise _refusal(policy, binding, str(error)) from error
        await take(call, seen, seen.obj)
        return True

    def _mutated(self, seen: Call, spec: Object, params: Object | None) -> Object:
        """The object after all mutations of one policy.
        Raises Failed, and StatusError for a patch that does not apply.
        """
        context, scope = self.context, policy_scope(spec, patches=True)
        seen = replace(seen)  # the caller's object stays, because this may run again
        namespace = context.cached("", "namespaces", "", seen.namespace) if seen.namespace else None
        facts = Facts(seen, context.authorizer, namespace)
        facts.with_params(params)
        assert seen.obj is not None
        if not met(spec.get("matchConditions") or (), facts, Scope(scope.params)):
            return seen.obj
        for mutation in spec.get("mutations") or ():
            facts = Facts(seen, context.authorizer, namespace)  # with the changes so far
            facts.with_params(params)
            within = facts.set_variables(spec.get("variables") or (), scope)
            seen.obj = self._one(seen, mutation, facts, within)
        return seen.obj

    def _one(self, seen: Call, mutation: Object, facts: Facts, scope: Scope) -> Object:
        assert seen.obj is not None
        patch_type = mutation["patchType"]
        member = "applyConfiguration" if patch_type == "ApplyConfiguration" else "jsonPatch"
        text = mutation[member]["expression"]
        try:
            given = codec.whole_numbers(plain(facts.evaluate(text, scope)))
        except Failed as error:
            raise Failed(f"expression '{text}' resulted in error: {error}") from None
        if patch_type == "JSONPatch":
            out = _patched(seen.obj, given)
        else:
            out = self._applied(seen, given)
        _check_fixed(seen.obj, out)
        return out

    def _applied(self, seen: Call, config: Any) -> Object:
        """Merge the configuration by the kind's types.
        Atomic lists and maps cannot be replaced by a policy.
        """
        if not isinstance(config, dict):
            raise Failed("the expression did not give an object")
        kind = self.context.registry.ownership.type_of(seen.object_kind)
        if path := atomic.first(kind, config):
            raise Failed(f"error applying patch: may not mutate atomic arrays, maps or structs: {path}")
        try:
            typecheck.check(kind, config)
        except typecheck.Untypable as error:
            raise Failed(f"error applying patch: {error}") from None
        merged: Object = walk.merge(kind, seen.obj, config)
        return merged


def _patched(obj: Object, operations: Any) -> Object:
    """Apply a JSON patch. If a `test` operation fails, the object stays unchanged."""
    try:
        return json_patch.apply(obj, operations)
    except StatusError as error:
        why = error.message.removeprefix("the server rejected our request due to an error in our request: ")
        if why.startswith("testing path"):
            return obj
        raise Failed(f"JSON Patch: {why}") from None


def _check_fixed(old: Mapping[str, Any], new: Mapping[str, Any]) -> None:
    same = all(new.get(name) == old.get(name) for name in ("kind", "apiVersion"))
    before, after = old.get("metadata") or {}, new.get("metadata", {})
    if not same or not isinstance(after, dict) or any(after.get(name) != before.get(name) for name in FIXED):
        raise Failed("a mutation must not change what identifies the object")


def _refusal(policy: Object, binding: Object, why: str) -> StatusError:
    names = f"'{policy['metadata']['name']}' with binding '{binding['metadata']['name']}'"
    text = f"policy {names} denied request: {why}"
    return errors.status(403, "Invalid", text, details={"causes": [{"message": text}]})
