"""ValidatingAdmissionPolicy (KEP-3488): policies in CEL, with bindings and parameters.

The validations of a policy run for every matching binding and each of its parameters. The binding decides
whether a failure denies the request, adds a warning, or is only recorded in the audit log. A fault of the
binding or of an audit annotation denies it in any case, unless the policy ignores errors.

Match conditions, validations and audit annotations each have a cost budget of their own.
Upstream: `validator.go` and `dispatcher.go` in `admission/plugin/policy/validating`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

import orjson

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver.admission.bindings import BoundPolicies, Unconfigured
from apiserver.admission.expressions import BUDGET, MATCH_BUDGET, Budget, Facts, OutOfBudget, met
from apiserver.admission.matching import Matcher
from apiserver.registry.call import Call
from componentbase.cel.expressions import Scope, policy_scope
from componentbase.cel.runtime import Failed
from componentbase.cel.timeouts import with_timeout

POLICIES, BINDINGS = "validatingadmissionpolicies", "validatingadmissionpolicybindings"
CODES = {"Unauthorized": 401, "Forbidden": 403, "RequestEntityTooLarge": 413, "Invalid": 422}
AUDIT_KEY = "validation.policy.admission.k8s.io/validation_failure"
LONGEST_MESSAGE = 5 << 10  # bytes from a messageExpression
LONGEST_ANNOTATION = 10 << 10
MOST_RECORDED_FAILURES = 50


class Failure(NamedTuple):
    """A failed validation."""

    message: str
    reason: str = ""
    expression: int = 0


@dataclass(slots=True)
class _Result:
    """What a policy says about a request, with one object of parameters."""

    failures: list[Failure] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    faults: list[Failure] = field(default_factory=list)  # these deny, whatever the binding's actions are


class ValidatingAdmissionPolicy(BoundPolicies):
    policies, bindings = POLICIES, BINDINGS

    async def validate(self, call: Call) -> None:
        denied: StatusError | None = None
        matcher = Matcher(self.context, call)
        for policy, bindings in self._bound_policies(call):
            spec = policy["spec"]
            seen = await matcher.match(spec.get("matchConstraints") or {})
            if seen is None:
                continue
            of_all_bindings: list[_Result] = []
            for binding in bindings:
                resources = binding["spec"].get("matchResources")
                if resources is not None and not await matcher.match_within(resources):
                    continue
                results = await self._evaluate_binding(seen, spec, binding)
                refusal = _take_actions(call, policy, binding, results)
                denied = denied or refusal
                of_all_bindings += results
            _publish_annotations(call, policy["metadata"]["name"], of_all_bindings)
        if denied is not None:
            raise denied

    async def _evaluate_binding(self, call: Call, spec: Object, binding: Object) -> list[_Result]:
        try:
            found = self._params(spec, binding["spec"].get("paramRef"), call)
        except Unconfigured as error:
            return [_Result(faults=_unless_ignored(spec, f"failed to configure binding: {error}"))]
        return [await with_timeout(partial(self._evaluate, call, spec, params)) for params in found]

    def _evaluate(self, call: Call, spec: Object, params: Object | None) -> _Result:
        result = _Result()
        try:
            if conditions := spec.get("matchConditions"):
                facts = self._make_facts(call, params, MATCH_BUDGET)
                if not met(conditions, facts, Scope(policy_scope(spec).params)):
                    return result
            result.failures += _validate(spec, self._make_facts(call, params, BUDGET))
            if spec.get("auditAnnotations"):
                _annotate(result, spec, self._make_facts(call, params, BUDGET))
        except Failed as error:
            return _Result(_unless_ignored(spec, str(error)))
        return result

    def _make_facts(self, call: Call, params: Object | None, budget: int) -> Facts:
        namespace = self.context.cached("", "namespaces", "", call.namespace) if call.namespace else None
        facts = Facts(call, self.context.authorizer, namespace, Budget(budget))
        facts.with_params(params)
        return facts


def _unless_ignored(spec: Object, error: str, expression: int = 0) -> list[Failure]:
    """An error counts as a failure, unless the policy ignores errors."""
    return [] if spec.get("failurePolicy") == "Ignore" else [Failure(error, "", expression)]


def _validate(spec: Object, facts: Facts) -> Iterator[Failure]:
    """The failed validations. Raises OutOfBudget."""
    scope = facts.set_variables(spec.get("variables") or (), policy_scope(spec))
    for at, validation in enumerate(spec.get("validations") or ()):
        text = validation["expression"]
        try:
            if facts.evaluate(text, scope) is not True:
                yield _failed(validation, facts, scope, at)
        except OutOfBudget:
            raise
        except Failed as error:
            yield from _unless_ignored(spec, f"expression '{text}' resulted in error: {error}", at)


def _annotate(result: _Result, spec: Object, facts: Facts) -> None:
    """Add the values of the audit annotations to the result, or their errors. Raises OutOfBudget."""
    scope = facts.set_variables(spec.get("variables") or (), policy_scope(spec))
    for annotation in spec["auditAnnotations"]:
        text = annotation["valueExpression"]
        try:
            value = facts.evaluate(text, scope)
        except OutOfBudget:
            raise
        except Failed as error:
            result.faults += _unless_ignored(spec, f"expression '{text}' resulted in error: {error}")
            continue
        if isinstance(value, str) and value.strip():
            result.annotations[annotation["key"]] = value.strip()[:LONGEST_ANNOTATION]


def _publish_annotations(call: Call, policy: str, results: list[_Result]) -> None:
    """Bindings and parameters can give one key several values. The audit log gets each of them once."""
    values_by_key: dict[str, list[str]] = {}
    for result in results:
        for key, value in result.annotations.items():
            values_by_key.setdefault(key, []).append(value)
    for key, values in values_by_key.items():
        call.annotations[f"{policy}/{key}"] = ", ".join(dict.fromkeys(values))


def _take_actions(call: Call, policy: Object, binding: Object, results: list[_Result]) -> StatusError | None:
    """Do what the binding wants for failures. Returns the refusal, None if the request may continue."""
    failures = [failure for result in results for failure in result.failures]
    faults = [fault for result in results for fault in result.faults]
    actions = binding["spec"].get("validationActions") or ()
    names = policy["metadata"]["name"], binding["metadata"]["name"]
    if failures and "Audit" in actions:
        _record(call, *names, actions, failures)
    if "Warn" in actions:
        shown = f"Validation failed for ValidatingAdmissionPolicy '{names[0]}' with binding '{names[1]}'"
        call.warn([f"{shown}: {failure.message}" for failure in failures])
    denying = failures + faults if "Deny" in actions else faults
    return _denial(call, policy, binding, denying[0]) if denying else None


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
        made = made.strip() if isinstance(made, str) else ""
        if 0 < len(made.encode()) <= LONGEST_MESSAGE and "\n" not in made:
            text = made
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
            "expressionIndex": failure.expression,
            "validationActions": list(actions),
        }
        for failure in failures
    ]
    call.annotations[AUDIT_KEY] = orjson.dumps(recorded[:MOST_RECORDED_FAILURES]).decode()
