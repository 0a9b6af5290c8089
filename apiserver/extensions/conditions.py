"""Computes the status of a CustomResourceDefinition: its accepted names and its conditions. Pure."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.objects import Object
from apiserver.extensions import approval, invariants
from apiserver.registry.webhookclient import trust
from apiserver.registry.webhookresponses import Unusable

NAMES_ACCEPTED, ESTABLISHED, TERMINATING = "NamesAccepted", "Established", "Terminating"
NON_STRUCTURAL = "NonStructuralSchema"
FINALIZER = "customresourcecleanup.apiextensions.k8s.io"


def is_true(crd: Mapping[str, Any], kind: str) -> bool:
    found = o.condition(crd, kind)
    return found is not None and found.get("status") == "True"


def is_terminating(crd: Mapping[str, Any]) -> bool:
    return "deletionTimestamp" in crd["metadata"]


def next_status(crd: Object, others: Iterable[Object], now: float) -> Object:
    """The new status of a CRD. Names that it was given earlier stay its own.

    `others` are the accepted names of the other CRDs in its group.
    """
    status: Object = copy.deepcopy(crd.get("status") or {})
    wanted, accepted = crd["spec"]["names"], status.get("acceptedNames") or {}
    taken: set[str] = set()
    taken_kinds: set[str] = set()
    for theirs in others:
        taken |= {name for name in _resources(theirs) if name}
        taken_kinds |= {name for name in (theirs.get("kind"), theirs.get("listKind")) if name}
    granted, problem = _grant(wanted, accepted, taken, taken_kinds)
    status["acceptedNames"] = granted
    conditions = status.get("conditions") or []
    if approval.is_protected(crd["spec"]["group"]):
        conditions = o.set_condition_at(conditions, _approved(crd), now)
    conditions = o.set_condition_at(conditions, _named(problem), now)
    if not problem and not is_true(crd, ESTABLISHED):
        conditions = o.set_condition_at(conditions, _established(crd), now)
    elif problem and o.condition(crd, ESTABLISHED) is None:
        detail = "not all names are accepted"
        conditions = o.set_condition_at(
            conditions, _condition(ESTABLISHED, "False", "NotAccepted", detail), now
        )
    status["conditions"] = _with_structure(conditions, crd, now)
    storage = next((item["name"] for item in crd["spec"]["versions"] if item.get("storage")), "")
    stored = status.get("storedVersions") or []
    if storage and storage not in stored:
        status["storedVersions"] = [*stored, storage]
    return status


def _with_structure(conditions: list[Object], crd: Object, now: float) -> list[Object]:
    """Tell the owner of a CRD from the days of v1beta1 what today's rules would refuse."""
    texts = [f"{cause.field}: {cause.message}" for cause in _structural_faults(crd["spec"])]
    if not texts:
        return [each for each in conditions if each.get("type") != NON_STRUCTURAL]
    message = texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]"
    return o.set_condition_at(conditions, _condition(NON_STRUCTURAL, "True", "Violations", message), now)


def _structural_faults(spec: Object) -> Iterator[Cause]:
    if not spec.get("preserveUnknownFields"):  # without it, a schema has always had to be structural
        return
    yield field.invalid("spec.preserveUnknownFields", True, "must be false")
    for at, version in enumerate(spec["versions"]):
        schema = o.dig(version, "schema", "openAPIV3Schema")
        if schema is not None:
            yield from invariants.causes(schema, f"spec.versions[{at}].schema.openAPIV3Schema")


def _resources(names: Mapping[str, Any]) -> list[str]:
    return [names.get("plural", ""), names.get("singular", ""), *(names.get("shortNames") or ())]


def _grant(
    wanted: Object, accepted: Object, taken: set[str], taken_kinds: set[str]
) -> tuple[Object, tuple[str, str] | None]:
    """The accepted names, and the last conflict as (reason, message)."""
    granted: Object = copy.deepcopy(accepted)
    problem: tuple[str, str] | None = None
    for name in ("plural", "singular"):
        value = wanted.get(name, "")
        if value and value in taken:
            problem = (f"{name.title()}Conflict", f'"{value}" is already in use')
        elif value:
            granted[name] = value
    shared = [value for value in wanted.get("shortNames") or () if value in taken]
    if shared:
        problem = ("ShortNamesConflict", ", ".join(f'"{value}" is already in use' for value in shared))
    elif wanted.get("shortNames"):
        granted["shortNames"] = list(wanted["shortNames"])
    else:
        granted.pop("shortNames", None)
    for name, reason in (("kind", "KindConflict"), ("listKind", "ListKindConflict")):
        value = wanted.get(name, "")
        if value in taken_kinds:
            problem = (reason, f'"{value}" is already in use')
        elif value:
            granted[name] = value
    if wanted.get("categories"):
        granted["categories"] = list(wanted["categories"])
    else:
        granted.pop("categories", None)
    for name in ("plural", "kind"):
        granted.setdefault(name, "")
    return granted, problem


def _established(crd: Object) -> Object:
    """The condition of a CRD whose names are accepted.
    It is not served as long as its conversion webhook has a CA bundle that cannot be read.
    """
    if bundle_fault(crd):
        detail = "The conversion webhook CABundle is invalid"
        return _condition(ESTABLISHED, "False", "InvalidCABundle", detail)
    detail = "the initial names have been accepted"
    return _condition(ESTABLISHED, "True", "InitialNamesAccepted", detail)


def bundle_fault(crd: Mapping[str, Any]) -> str:
    """The reason why the CA bundle of the conversion webhook cannot be read; "" if it can."""
    webhook = (crd["spec"].get("conversion") or {}).get("webhook") or {}
    try:
        trust((webhook.get("clientConfig") or {}).get("caBundle") or "")
    except Unusable as error:
        return str(error)
    return ""


def _approved(crd: Object) -> Object:
    state = approval.state_of(crd)
    status = "True" if state.reason == approval.APPROVED else "False"
    return _condition("KubernetesAPIApprovalPolicyConformant", status, state.reason, state.message)


def _named(problem: tuple[str, str] | None) -> Object:
    if problem:
        return _condition(NAMES_ACCEPTED, "False", *problem)
    return _condition(NAMES_ACCEPTED, "True", "NoConflicts", "no conflicts found")


def _condition(kind: str, status: str, reason: str, message: str) -> Object:
    return {"type": kind, "status": status, "reason": reason, "message": message}


def terminating_condition(status: str, reason: str, message: str) -> Object:
    return _condition(TERMINATING, status, reason, message)
