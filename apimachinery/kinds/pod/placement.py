"""Validation of scheduling fields: affinity, tolerations, topology spread constraints and gates."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from apimachinery import field, meta, selectors
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.context import Spec

EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"


# -- tolerations --------------------------------------------------------------------------------------------


def validate_tolerations(tolerations: Sequence[Spec], path: str) -> Iterator[Cause]:
    for at, toleration in enumerate(tolerations):
        here = f"{path}[{at}]"
        key, operator = toleration.get("key", ""), toleration.get("operator", "")
        if key:
            yield from checks.each(f"{here}.key", key, meta.qualified_name)
        elif operator != "Exists":
            detail = (
                'operator must be Exists when `key` is empty, which means "match all values and all keys"'
            )
            yield field.invalid(f"{here}.operator", operator, detail)
        if toleration.get("tolerationSeconds") is not None and toleration.get("effect") != "NoExecute":
            detail = "effect must be 'NoExecute' when `tolerationSeconds` is set"
            yield field.invalid(f"{here}.effect", toleration.get("effect", ""), detail)
        yield from _toleration_value(toleration, operator, here)
        if effect := toleration.get("effect"):
            yield from common.one_of(f"{here}.effect", effect, EFFECTS)


def _toleration_value(toleration: Spec, operator: str, path: str) -> Iterator[Cause]:
    value = toleration.get("value", "")
    if operator in ("", "Equal"):
        if problems := meta.label_value(value):
            yield field.invalid(f"{path}.operator", value, ";".join(problems))
    elif operator in ("Lt", "Gt"):
        refusal = field.not_supported(f"{path}.operator", operator, ("Equal", "Exists", "Lt", "Gt"))
        yield field.unless_gate("TaintTolerationComparisonOperators", refusal)
        yield from checks.each(f"{path}.value", value, _decimal_integer)
    elif operator != "Exists":
        yield field.not_supported(f"{path}.operator", operator, ("Equal", "Exists"))
    elif value:
        yield field.invalid(f"{path}.operator", value, "value must be empty when `operator` is 'Exists'")


def _decimal_integer(value: str) -> Iterator[str]:
    if not value:
        yield "must be non-empty"
    elif not re.fullmatch("0|-?[1-9][0-9]*", value):
        yield "must be a valid decimal integer in canonical form"
    if selectors.parse_integer(value) is None:
        problem = "value out of range" if re.fullmatch("[+-]?[0-9]+", value) else "invalid syntax"
        yield f"strconv.ParseInt: parsing {field.quote(value)}: {problem}"


# -- nodes --------------------------------------------------------------------------------------------------


def validate_node_selector(selector: Spec, path: str) -> Iterator[Cause]:
    terms = selector.get("nodeSelectorTerms") or ()
    if not terms:
        yield field.required(f"{path}.nodeSelectorTerms", "must have at least one node selector term")
    for at, term in enumerate(terms):
        yield from validate_node_term(term, f"{path}.nodeSelectorTerms[{at}]", strict=True)


def validate_node_term(term: Spec, path: str, *, strict: bool) -> Iterator[Cause]:
    """Validate a term of a node selector.
    Preferred terms may have values that no label can have; they never match.
    """
    for at, expression in enumerate(term.get("matchExpressions") or ()):
        yield from _node_expression(expression, f"{path}.matchExpressions[{at}]", strict=strict)
    for at, expression in enumerate(term.get("matchFields") or ()):
        yield from _node_field(expression, f"{path}.matchFields[{at}]")


def _node_expression(expression: Spec, path: str, *, strict: bool) -> Iterator[Cause]:
    operator, values = expression.get("operator", ""), expression.get("values") or ()
    if operator not in ("Gt", "Lt"):
        yield from selectors.validate_operator(operator, values, path)
    elif len(values) != 1:
        detail = "must be specified single value when `operator` is 'Lt' or 'Gt'"
        yield field.required(f"{path}.values", detail)
    yield from checks.each(f"{path}.key", expression.get("key", ""), meta.qualified_name)
    for at, value in enumerate(values if strict else ()):
        yield from checks.each(f"{path}.values[{at}]", value, meta.label_value)


def _node_field(expression: Spec, path: str) -> Iterator[Cause]:
    """Validate a field expression. The node's name is the only supported field."""
    operator, values = expression.get("operator", ""), expression.get("values") or ()
    if operator not in ("In", "NotIn"):
        yield field.invalid(f"{path}.operator", operator, "not a valid selector operator")
    elif len(values) != 1:
        detail = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"
        yield field.required(f"{path}.values", detail)
    key = expression.get("key", "")
    if key != "metadata.name":
        yield field.invalid(f"{path}.key", key, "not a valid field selector key")
        return
    for at, value in enumerate(values):
        yield from common.subdomain(f"{path}.values[{at}]", value)


# -- affinity -----------------------------------------------------------------------------------------------


def validate_affinity(affinity: Spec, path: str) -> Iterator[Cause]:
    node = affinity.get("nodeAffinity") or {}
    if (selector := node.get(REQUIRED)) is not None:
        yield from validate_node_selector(selector, f"{path}.nodeAffinity.{REQUIRED}")
    for at, term in enumerate(node.get(PREFERRED) or ()):
        here = f"{path}.nodeAffinity.{PREFERRED}[{at}]"
        yield from _weight(term, here)
        yield from validate_node_term(term.get("preference") or {}, f"{here}.preference", strict=False)
    for kind in ("podAffinity", "podAntiAffinity"):
        terms = affinity.get(kind) or {}
        for at, term in enumerate(terms.get(REQUIRED) or ()):
            yield from _pod_term(term, f"{path}.{kind}.{REQUIRED}[{at}]")
        for at, term in enumerate(terms.get(PREFERRED) or ()):
            here = f"{path}.{kind}.{PREFERRED}[{at}]"
            yield from _weight(term, here)
            yield from _pod_term(term.get("podAffinityTerm") or {}, f"{here}.podAffinityTerm")


def _weight(term: Spec, path: str) -> Iterator[Cause]:
    if not 1 <= term.get("weight", 0) <= 100:
        yield field.invalid(f"{path}.weight", term.get("weight", 0), "must be in the range 1-100")


def _pod_term(term: Spec, path: str) -> Iterator[Cause]:
    for name in ("labelSelector", "namespaceSelector"):
        if (selector := term.get(name)) is not None:
            yield from selectors.validate_label_selector(selector, f"{path}.{name}")
    for namespace in term.get("namespaces") or ():
        yield from common.label(f"{path}.namespace", namespace)
    yield from _label_keys(term, path)
    key = term.get("topologyKey", "")
    if not key:
        yield field.required(f"{path}.topologyKey", "can not be empty")
    yield from checks.each(f"{path}.topologyKey", key, meta.qualified_name)


def _label_keys(term: Spec, path: str) -> Iterator[Cause]:
    """Validate matchLabelKeys and mismatchLabelKeys.
    The pod's own values of these labels are added to the selector.
    """
    selector = term.get("labelSelector")
    match, mismatch = term.get("matchLabelKeys") or (), term.get("mismatchLabelKeys") or ()
    for name, keys in (("matchLabelKeys", match), ("mismatchLabelKeys", mismatch)):
        if keys and selector is None:
            yield field.forbidden(f"{path}.{name}", "must not be specified when labelSelector is not set")
            continue
        for at, key in enumerate(keys):
            yield from checks.each(f"{path}.{name}[{at}]", key, meta.qualified_name)
    # The server has added one expression for each key. A second one comes from the user.
    seen = set((selector or {}).get("matchLabels") or ())
    for expression in (selector or {}).get("matchExpressions") or ():
        key = expression.get("key", "")
        if key in match and key in seen:
            detail = "exists in both matchLabelKeys and labelSelector"
            yield field.invalid(f"{path}[{list(match).index(key)}]", key, detail)
        seen.add(key)
    for at, key in enumerate(match):
        if key in mismatch:
            detail = "exists in both matchLabelKeys and mismatchLabelKeys"
            yield field.invalid(f"{path}.matchLabelKeys[{at}]", key, detail)


# -- spreading ----------------------------------------------------------------------------------------------

_WHEN = ("DoNotSchedule", "ScheduleAnyway")


def validate_spreading(constraints: Sequence[Spec], path: str) -> Iterator[Cause]:
    kinds = [(item.get("topologyKey", ""), item.get("whenUnsatisfiable", "")) for item in constraints]
    for at, constraint in enumerate(constraints):
        here = f"{path}[{at}]"
        key, when = kinds[at]
        yield from checks.positive(f"{here}.maxSkew", constraint.get("maxSkew", 0))
        if not key:
            yield field.required(f"{here}.topologyKey", "can not be empty")
        if when not in _WHEN:
            yield field.not_supported(f"{here}.whenUnsatisfiable", when, _WHEN)
        if kinds[at] in kinds[at + 1 :]:
            yield field.duplicate(f"{here}.{{topologyKey, whenUnsatisfiable}}", f"{{{key}, {when}}}")
        if (domains := constraint.get("minDomains")) is not None:
            yield from checks.positive(f"{here}.minDomains", domains)
            if when != "DoNotSchedule":
                detail = f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {when}"
                yield field.invalid(f"{here}.minDomains", domains, detail)
        for name in ("nodeAffinityPolicy", "nodeTaintsPolicy"):
            yield from checks.supported(f"{here}.{name}", constraint.get(name), ("Honor", "Ignore"))
        yield from _label_keys(constraint, here)
        if (selector := constraint.get("labelSelector")) is not None:
            yield from selectors.validate_label_selector(selector, f"{here}.labelSelector")


def join_label_keys(spec: Spec, labels: Mapping[str, str]) -> None:
    """Add the pod's values of matchLabelKeys and mismatchLabelKeys to the selectors of these terms."""
    affinity = spec.get("affinity") or {}
    terms = list(spec.get("topologySpreadConstraints") or ())
    for kind in ("podAffinity", "podAntiAffinity"):
        part = affinity.get(kind) or {}
        terms += part.get(REQUIRED) or ()
        terms += [term.get("podAffinityTerm") or {} for term in part.get(PREFERRED) or ()]
    for term in terms:
        selector = term.get("labelSelector")
        if selector is None:
            continue
        for name, operator in (("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")):
            for key in term.get(name) or ():
                if key in labels:
                    found = {"key": key, "operator": operator, "values": [labels[key]]}
                    selector.setdefault("matchExpressions", []).append(found)


# -- gates --------------------------------------------------------------------------------------------------


def validate_gates(spec: Spec, path: str) -> Iterator[Cause]:
    for at, gate in enumerate(spec.get("readinessGates") or ()):
        here = f"{path}.readinessGates[{at}].conditionType"
        yield from checks.each(here, gate.get("conditionType", ""), meta.qualified_name)
    seen: set[str] = set()
    for at, gate in enumerate(spec.get("schedulingGates") or ()):
        here, name = f"{path}.schedulingGates[{at}]", gate.get("name", "")
        yield from checks.each(here, name, meta.qualified_name)
        if name in seen:
            yield field.duplicate(here, name)
        seen.add(name)
