"""ValidatingAdmissionPolicies and their bindings (KEP-3488). admission/policies.py applies them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from apimachinery import field, meta, selectors
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import statusconditions
from apiserver.kinds.admissionrules import (
    FAILURE_POLICIES,
    default_match,
    match_causes,
    reserving_static_names,
)
from componentbase.cel.expressions import (
    ANNOTATION,
    Scope,
    compiled,
    compiles,
    match_conditions,
    policy_scope,
)
from componentbase.cel.parser import KEYWORDS
from componentbase.cel.types import STRING

GROUP = "admissionregistration.k8s.io"
REASONS = ("Forbidden", "Invalid", "RequestEntityTooLarge")
ACTIONS = ("Audit", "Deny", "Warn")
NOT_FOUND_ACTIONS = ("Deny", "Allow")
MAX_ANNOTATIONS, MAX_VALUE = 20, 5 * 1024
UNSET = "<unset>"


def default_policy(policy: Object) -> None:
    spec = common.spec_for(policy)
    spec.setdefault("failurePolicy", "Fail")
    default_match(spec.get("matchConstraints"))


def default_binding(binding: Object) -> None:
    default_match(common.spec_for(binding).get("matchResources"))


# -- policies -----------------------------------------------------------------------------------------------


def has_new_conditions(new: Object, old: Object | None) -> bool:
    """True if the match conditions must be validated. A new policy has no `old`."""
    names = ("matchConditions", "paramKind")
    return old is None or any(spec_of(new).get(name) != spec_of(old).get(name) for name in names)


def _policy(policy: Object, old: Object | None = None) -> Iterator[Cause]:
    spec = spec_of(policy)
    yield from shared_causes(spec, conditions=has_new_conditions(policy, old))
    wrong, scope = variable_causes(spec.get("variables") or (), policy_scope(spec))
    yield from wrong
    validations, annotations = spec.get("validations") or (), spec.get("auditAnnotations") or ()
    if not validations and not annotations:
        detail = "validations or auditAnnotations must contain at least one item"
        yield field.required("spec.validations", detail)
        yield field.required("spec.auditAnnotations", detail)
    for at, validation in enumerate(validations):
        yield from _validation(validation, f"spec.validations[{at}]", scope)
    yield from _annotations(annotations, o.name(policy), scope)


def shared_causes(spec: Mapping[str, Any], *, conditions: bool) -> Iterator[Cause]:
    """The rules that validating and mutating policies share."""
    yield from common.one_of("spec.failurePolicy", spec.get("failurePolicy"), FAILURE_POLICIES)
    if (kind := spec.get("paramKind")) is not None:
        yield from _param_kind(kind, "spec.paramKind")
    match = spec.get("matchConstraints")
    if match is None:
        yield field.required("spec.matchConstraints")
    else:
        yield from match_causes(match, "spec.matchConstraints")
        if not match.get("resourceRules"):
            yield field.required("spec.matchConstraints.resourceRules")
    if conditions:
        given, scope = spec.get("matchConditions") or (), Scope(bool(spec.get("paramKind")))
        yield from match_conditions(given, "spec.matchConditions", scope)


def _param_kind(kind: Mapping[str, Any], path: str) -> Iterator[Cause]:
    given, name = kind.get("apiVersion") or "", kind.get("kind") or ""
    group, _, version = given.rpartition("/")
    if not given:
        yield field.required(f"{path}.apiVersion")
    elif "/" in group:
        yield field.invalid(f"{path}.apiVersion", given, f"unexpected GroupVersion string: {given}")
    else:
        if group and (problems := meta.dns1123_subdomain(group)):
            yield field.invalid(f"{path}.apiVersion", group, ",".join(problems))
        if not version:
            yield field.invalid(f"{path}.apiVersion", given, "version must be specified")
        elif problems := meta.dns1035_label(version):
            yield field.invalid(f"{path}.apiVersion", version, ",".join(problems))
    if not name:
        yield field.required(f"{path}.kind")
    elif problems := meta.dns1035_label(name.lower()):
        detail = f"may have mixed case, but should otherwise match: {','.join(problems)}"
        yield field.invalid(f"{path}.kind", name, detail)


def variable_causes(given: Sequence[Mapping[str, Any]], scope: Scope) -> tuple[list[Cause], Scope]:
    """The faults in variables, and the scope for later expressions.
    Each variable can use the previous ones.
    """
    wrong: list[Cause] = []
    for at, variable in enumerate(given):
        path, name = f"spec.variables[{at}]", variable.get("name") or ""
        if not name.strip():
            wrong.append(field.required(f"{path}.name", "name is not specified"))
        elif not re.fullmatch("[_a-zA-Z][_a-zA-Z0-9]*", name) or name in KEYWORDS:
            wrong.append(field.invalid(f"{path}.name", name, "must be a valid CEL identifier"))
        text = variable.get("expression") or ""
        found = list(compiles(text, f"{path}.expression", scope, returns=()))
        wrong += found
        if not found:
            scope = scope.having(name, compiled(text, scope).returns)
    return wrong, scope


def _validation(validation: Mapping[str, Any], path: str, scope: Scope) -> Iterator[Cause]:
    yield from compiles(validation.get("expression") or "", f"{path}.expression", scope)
    expression, message = validation.get("messageExpression") or "", validation.get("message") or ""
    if expression and not expression.strip():
        yield field.invalid(f"{path}.messageExpression", expression, "must be non-empty if specified")
    elif expression:
        without = replace(scope, authorizer=False)
        yield from compiles(expression, f"{path}.messageExpression", without, (STRING,))
    if message and not message.strip():
        yield field.invalid(f"{path}.message", message, "must be non-empty if specified")
    elif set(message.strip()) & {"\n", "\r"}:
        yield field.invalid(f"{path}.message", message, "must not contain line breaks")
    yield from checks.supported(f"{path}.reason", validation.get("reason"), REASONS)


def _annotations(given: Sequence[Mapping[str, Any]], policy: str, scope: Scope) -> Iterator[Cause]:
    """Validate audit annotations. The full key is `<policy>/<key>`."""
    path = "spec.auditAnnotations"
    if len(given) > MAX_ANNOTATIONS:
        yield field.invalid(path, list(given), f"must not have more than {MAX_ANNOTATIONS} auditAnnotations")
    for at, annotation in enumerate(given):
        yield from common.qualified(f"{path}[{at}].key", f"{policy}/{annotation.get('key') or ''}")
        text, where = annotation.get("valueExpression") or "", f"{path}[{at}].valueExpression"
        if not text.strip():
            yield field.required(where, "valueExpression is not specified")
        elif len(text.strip().encode()) > MAX_VALUE:
            yield field.required(where, f"must not exceed {MAX_VALUE} bytes in length")
        else:
            yield from compiles(text, where, scope, ANNOTATION)
    yield from common.unique(path, "key", given)


# -- bindings -----------------------------------------------------------------------------------------------


def binding_causes(spec: Mapping[str, Any]) -> Iterator[Cause]:
    """The rules for the bindings of validating and mutating policies."""
    yield from common.required("spec.policyName", spec.get("policyName"), common.subdomain)
    yield from _param_ref(spec.get("paramRef"))
    if spec.get("matchResources") is not None:
        yield from match_causes(spec["matchResources"], "spec.matchResources")


def _validate_binding(binding: Object) -> Iterator[Cause]:
    spec = spec_of(binding)
    yield from binding_causes(spec)
    path, actions = "spec.validationActions", spec.get("validationActions") or []
    duplicates = field.duplicate_indexes(actions)
    for at, action in enumerate(actions):
        yield from checks.supported(f"{path}[{at}]", action, ACTIONS)
        if at in duplicates:
            yield field.duplicate(f"{path}[{at}]", action)
    if {"Deny", "Warn"} <= set(actions):
        detail = "must not contain both Deny and Warn (repeating the same validation failure information in "
        yield field.invalid(path, actions, f"{detail}the API response and headers serves no purpose)")
    if not actions:
        yield field.required(path, "at least one validation action is required")


def _param_ref(ref: Mapping[str, Any] | None) -> Iterator[Cause]:
    if ref is None:
        return
    path, name, selector = "spec.paramRef", ref.get("name") or "", ref.get("selector")
    if name:
        yield from common.path_segment(f"{path}.name", name)
    if selector is not None:
        yield from selectors.validate_label_selector(selector, f"{path}.selector")
    if name and selector is not None:
        for part in ("name", "selector"):
            yield field.forbidden(f"{path}.{part}", "name and selector are mutually exclusive")
    if not name and selector is None:
        yield field.required(path, "one of name or selector must be specified")
    action = ref.get("parameterNotFoundAction")
    yield from common.one_of(f"{path}.parameterNotFoundAction", action, NOT_FOUND_ACTIONS)


def _validate_status(new: Object, _old: Object) -> Iterator[Cause]:
    warnings = common.dig(new, "status", "typeChecking", "expressionWarnings") or ()
    for at, warning in enumerate(warnings):
        for name in ("warning", "fieldRef"):
            if not (warning.get(name) or "").strip():
                yield field.required(f"status.typeChecking.expressionWarnings[{at}].{name}")
    yield from statusconditions.validate(common.status_of(new).get("conditions") or (), "status.conditions")


# -- columns ------------------------------------------------------------------------------------------------


def param_kind_cell(policy: Object) -> str:
    kind = spec_of(policy).get("paramKind")
    return f"{kind.get('apiVersion', '')}/{kind.get('kind', '')}" if kind else UNSET


def param_ref_cell(binding: Object) -> str:
    ref = spec_of(binding).get("paramRef")
    if not ref:
        return UNSET
    if ref.get("selector") is not None:
        return common.selector_text(ref["selector"])
    return f"{ref.get('namespace', '*')}/{ref.get('name', '')}"


def _count(policy: Object) -> int:
    return len(spec_of(policy).get("validations") or ())


KINDS = (
    Kind(
        group=GROUP,
        version="v1",
        kind="ValidatingAdmissionPolicy",
        resource="validatingadmissionpolicies",
        namespaced=False,
        categories=("api-extensions",),
        subresources=("status",),
        columns=(
            common.NAME,
            column("Validations", _count, "integer"),
            column("ParamKind", param_kind_cell),
            common.AGE,
        ),
        strategy=reserving_static_names(
            Strategy(
                default=default_policy,
                prepare_create=common.drop_status,
                validate=_policy,
                revalidate=_policy,
                status_keeps_metadata=common.USER_METADATA,
                status_validate_update=_validate_status,
                allow_unconditional_update=False,
            )
        ),
    ),
    Kind(
        group=GROUP,
        version="v1",
        kind="ValidatingAdmissionPolicyBinding",
        resource="validatingadmissionpolicybindings",
        namespaced=False,
        categories=("api-extensions",),
        columns=(
            common.NAME,
            column("PolicyName", common.text("spec", "policyName")),
            column("ParamRef", param_ref_cell),
            common.AGE,
        ),
        strategy=reserving_static_names(
            Strategy(
                default=default_binding,
                validate=_validate_binding,
                allow_unconditional_update=False,
            )
        ),
    ),
)
