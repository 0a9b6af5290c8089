"""MutatingAdmissionPolicies and their bindings (KEP-3962). admission/mutatingpolicies.py applies them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import column, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds.admissionrules import reserving_static_names
from apiserver.kinds.policies import (
    GROUP,
    binding_causes,
    default_binding,
    default_policy,
    has_new_conditions,
    param_kind_cell,
    param_ref_cell,
    shared_causes,
    variable_causes,
)
from apiserver.kinds.webhooks import REINVOCATION
from componentbase.cel.expressions import MUTATION, Scope, compiles, policy_scope

PATCH_TYPES = ("ApplyConfiguration", "JSONPatch")
OPERATIONS = ("*", "CONNECT", "CREATE", "UPDATE")
# patchType -> the member with the patch
MEMBERS = {"ApplyConfiguration": "applyConfiguration", "JSONPatch": "jsonPatch"}


def _policy(policy: Object, old: Object | None = None) -> Iterator[Cause]:
    spec = spec_of(policy)
    yield from shared_causes(spec, conditions=has_new_conditions(policy, old))
    wrong, scope = variable_causes(spec.get("variables") or (), policy_scope(spec, patches=True))
    yield from wrong
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        for operation in rule.get("operations") or ():
            path = "spec.matchConstraints.resourceRules.operations"
            yield from checks.supported(path, operation, OPERATIONS)
    if not spec.get("mutations"):
        yield field.required("spec.mutations", "mutations must contain at least one item")
    for at, mutation in enumerate(spec.get("mutations") or ()):
        yield from _mutation(mutation, f"spec.mutations[{at}]", scope)
    yield from common.one_of("spec.reinvocationPolicy", spec.get("reinvocationPolicy"), REINVOCATION)


def _mutation(mutation: Mapping[str, Any], path: str, scope: Scope) -> Iterator[Cause]:
    kind = mutation.get("patchType")
    yield from common.one_of(f"{path}.patchType", kind, PATCH_TYPES)
    if kind not in PATCH_TYPES:
        return
    for other, member in MEMBERS.items():
        given = mutation.get(member)
        if other != kind and given is not None:
            detail = f"must not be specified when patchType is {kind}"
            yield field.invalid(f"{path}.{member}", f"{{{member}}}", detail)
        elif other == kind and given is None:
            yield field.required(f"{path}.{member}", f"must be specified when patchType is {kind}")
        elif other == kind:
            text = (given or {}).get("expression") or ""
            where = f"{path}.{member}.expression"
            if text.strip():
                yield from compiles(text, where, scope, (MUTATION[kind],))
            else:
                yield field.required(where)


def _validate_binding(binding: Object) -> Iterator[Cause]:
    yield from binding_causes(spec_of(binding))


def _count(policy: Object) -> int:
    return len(spec_of(policy).get("mutations") or ())


def _in(version: str) -> Callable[[Object], Object]:
    return lambda obj: {**obj, "apiVersion": f"{GROUP}/{version}"}


_POLICY = reserving_static_names(
    Strategy(
        default=default_policy,
        validate=_policy,
        revalidate=_policy,
        allow_unconditional_update=False,
    )
)
_BINDING = reserving_static_names(
    Strategy(
        default=default_binding,
        validate=_validate_binding,
        allow_unconditional_update=False,
    )
)


def _kinds(version: str) -> Iterator[Kind]:
    """Both kinds in one version. They are stored as v1; releases up to 0.10 stored them as v1beta1."""
    shared: dict[str, Any] = {
        "group": GROUP,
        "version": version,
        "namespaced": False,
        "categories": ("api-extensions",),
    }
    if version != "v1":
        shared |= {"stored_version": f"{GROUP}/v1", "to_storage": _in("v1"), "from_storage": _in(version)}
    yield Kind(
        kind="MutatingAdmissionPolicy",
        resource="mutatingadmissionpolicies",
        columns=(
            common.NAME,
            column("Mutations", _count, "integer"),
            column("ParamKind", param_kind_cell),
            common.AGE,
        ),
        strategy=_POLICY,
        **shared,
    )
    yield Kind(
        kind="MutatingAdmissionPolicyBinding",
        resource="mutatingadmissionpolicybindings",
        columns=(
            common.NAME,
            column("PolicyName", common.text("spec", "policyName")),
            column("ParamRef", param_ref_cell),
            common.AGE,
        ),
        strategy=_BINDING,
        **shared,
    )


KINDS = (*_kinds("v1"), *_kinds("v1beta1"))
