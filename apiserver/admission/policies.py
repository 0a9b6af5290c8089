"""ValidatingAdmissionPolicy (KEP-3488): policies in CEL, with bindings and parameters.

The validations of a policy run for every matching binding and each of its parameters. The binding decides
whether a failure denies the request, adds a warning, or is only recorded in the audit log.
"""

from __future__ import annotations

from functools import partial
from typing import Any, NamedTuple

import orjson

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver.admission.bindings import BoundPolicies, Unconfigured
from apiserver.admission.expressions import Facts, met
from apiserver.admission.matching import Matcher
from apiserver.registry.call import Call
from componentbase.cel.expressions import Scope, policy_scope
from componentbase.cel.runtime import Failed
from componentbase.cel.timeouts import with_timeout

POLICIES, BINDINGS = "validatingadmissionpolicies", "validatingadmissionpolicybindings"
CODES = {"Unauthorized": 401, "Forbidden": 403, "RequestEntityTooLarge": 413, "Invalid": 422}
AUDIT_KEY = "validation.policy.admission.k8s.io/validation_failure"


class Failure(NamedTuple):
    """A failed validation."""

    message: str
    reason: str = ""
    expression: int = 0


class ValidatingAdmissionPolicy(BoundPolicies):
    policies, bindings = POLICIES, BINDINGS

    async def validate(self, call: Call) -> None:
        bindings = self._bindings()
        denied: StatusError | None = None
        matcher = Matcher(self.context, call)
        for name, policy in self._policies(bindings):
            spec = policy["spec"]
            seen = await matcher.match(spec.get("matchConstraints") or {})
            if seen is None:
                continue
            for binding in bindings[name]:
                resources = binding["spec"].get("matchResources")
                if resources is not None and not await matcher.match_within(resources):
                    continue
                refusal = await self._check_binding(call, seen, policy, binding)
                denied = denied or refusal
        if denied is not None:
            raise denied

    async def _check_binding(
        self, call: Call, seen: Call, policy: Object, binding: Object
    ) -> StatusError | None:
        """Evaluate a policy for one binding. Returns the refusal, None if the request may continue."""
        failures: list[Failure] = []
        try:
            for params in self._params(policy["spec"], binding["spec"].get("paramRef"), call):
                failures += await with_timeout(partial(self._evaluate, call, seen, policy, params))
        except Unconfigured as error:
            if policy["spec"].get("failurePolicy") == "Ignore":
                return None
            return _denial(call, policy, binding, Failure(f"failed to configure binding: {error}"))
        actions = binding["spec"].get("validationActions") or ()
        names = policy["metadata"]["name"], binding["metadata"]["name"]
        if failures and "Audit" in actions:
            _record(call, *names, actions, failures)
        if "Warn" in actions:
            shown = f"Validation failed for ValidatingAdmissionPolicy '{names[0]}' with binding '{names[1]}'"
            texts = [f"{shown}: {failure.message}" for failure in failures]
            call.warnings += [text for text in texts if text not in call.warnings]
        return _denial(call, policy, binding, failures[0]) if failures and "Deny" in actions else None

    def _evaluate(self, call: Call, seen: Call, policy: Object, params: Object | None) -> list[Failure]:
        """The failed validations. One that returns an error has failed too, unless
        the policy ignores errors.
        """
        spec, context = policy["spec"], self.context
        ignores = spec.get("failurePolicy") == "Ignore"
        scope = policy_scope(spec)
        namespace = context.cached("", "namespaces", "", call.namespace) if call.namespace else None
        facts = Facts(seen, context.authorizer, namespace)
        facts.with_params(params)
        try:
            if not met(spec.get("matchConditions") or (), facts, Scope(scope.params)):
                return []
        except Failed as error:
            return [] if ignores else [Failure(str(error))]
        scope = facts.set_variables(spec.get("variables") or (), scope)
        failures = []
        for at, validation in enumerate(spec.get("validations") or ()):
            text = validation["expression"]
            try:
                if facts.evaluate(text, scope) is not True:
                    failures.append(_failed(validation, facts, scope, at))
            except Failed as error:
                if not ignores:
                    failures.append(Failure(f"expression '{text}' resulted in error: {error}", "", at))
        self._annotate(call, policy, facts, scope)
        return failures

    @staticmethod
    def _annotate(call: Call, policy: Object, facts: Facts, scope: Scope) -> None:
        for annotation in policy["spec"].get("auditAnnotations") or ():
            try:
                value = facts.evaluate(annotation["valueExpression"], scope)
            except Failed:
                continue
            if isinstance(value, str) and value:
                call.annotations[f"{policy['metadata']['name']}/{annotation['key']}"] = value


def _failed(validation: Object, facts: Facts, scope: Scope, at: int) -> Failure:
    """The failure for a false validation.
    Its text is the result of `messageExpression`, otherwise the message.
    """
    text = (
        validation.get("message") or ""
    ).strip() or f"failed expression: {validation['expression'].strip()}"
    if validation.get("messageExpression"):
        try:
            made = facts.evaluate(validation["messageExpression"], scope)
        except Failed:
            made = ""
        if isinstance(made, str) and made.strip() and "\n" not in made.strip():
            text = made.strip()
    return Failure(text, validation.get("reason") or "", at)


def _denial(call: Call, policy: Object, binding: Object, failure: Failure) -> StatusError:
    names = f"'{policy['metadata']['name']}' with binding '{binding['metadata']['name']}'"
    text = f"ValidatingAdmissionPolicy {names} denied request: {failure.message}"
    error = errors.forbidden(call.kind.group, call.kind.resource, call.name, text)
    reason = failure.reason or "Invalid"
    error.status["reason"], error.status["code"] = reason, CODES[reason]
    error.status["details"]["causes"] = [{"message": text}]
    return StatusError(error.status)


def _record(call: Call, policy: str, binding: str, actions: Any, failures: list[Failure]) -> None:
    """Add the failures to the audit annotation of this call."""
    recorded = orjson.loads(call.annotations.get(AUDIT_KEY, "[]"))
    recorded += [
        {
            "message": failure.message,
            "policy": policy,
            "binding": binding,
            "expressionIndex": str(failure.expression),
            "validationActions": list(actions),
        }
        for failure in failures
    ]
    call.annotations[AUDIT_KEY] = orjson.dumps(recorded).decode()
