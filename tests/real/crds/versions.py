"""The differences between the packaged real server (1.34) and the version that we follow.

Each names the place in upstream's source. These rules sort the differences of any seed. For the seeds and
examples of the tests, `known.yaml` has our exact responses. No rule covers what 1.37 changed in sets,
optional old values and failed updates of owners, so search new seeds beside a real server of that version.
"""

from __future__ import annotations

import re

from apimachinery.objects import Object
from tests.real.crds.cases import STRICT

_STRING = r'"(?:[^"\\]|\\.)*"'
_VALUE_OF_TYPE = {
    "object": "",
    "array": "",
    "string": f": {_STRING}",
    "integer": r": -?\d+",
    "number": r": [-+.e\d]+",
    "boolean": ": (true|false)",
    "": rf": ({_STRING}|-?\d+)",
}
_FAILED_RULE = re.compile(r'(.*(?:Invalid|Duplicate) value): "(\w*)"(|: no|: so|: failed rule: .*)')
_DEFAULT = re.compile(r"FieldValueInvalid \S+\.default(?=:)")
_SET_WARNING = "x-kubernetes-list-type: set for items of type"  # since 1.37
_PANIC = "hash of unhashable type"


def with_newer_texts(real: Object, ours: Object) -> Object:
    """The real response, with our causes and warnings where only the version makes them differ."""
    newer = dict(real)
    if added := [text for text in ours.get("warnings", ()) if _SET_WARNING in text]:
        newer["warnings"] = [*real.get("warnings", ()), *added]
    for name in newer.keys() & {"causes", "warnings"}:
        newer[name] = with_values_of_rules(newer[name], ours.get(name, []))
    return newer


def with_values_of_rules(real: list[str], ours: list[str]) -> list[str]:
    """For a failed rule, 1.34 shows the type, and 1.36 the value if it is a scalar (`validateExpressions`).

    This replaces each such text by ours, if that is the same but for a value of that type.
    """
    unpaired = list(ours)
    texts = []
    for text in real:
        pattern = re.escape(text)
        failed = _FAILED_RULE.fullmatch(text)
        if failed and failed[2] in _VALUE_OF_TYPE:
            pattern = re.escape(failed[1]) + _VALUE_OF_TYPE[failed[2]] + re.escape(failed[3])
        partner = next((our_text for our_text in unpaired if re.fullmatch(pattern, our_text)), None)
        if partner is not None:
            unpaired.remove(partner)
        texts.append(partner or text)
    return sorted(texts)


def explanation(steps: list[Object], ours: Object, real: Object) -> str:
    """The change that explains why the responses to the last step differ; "" if none does."""
    if _enforces_number_format(ours, real):
        return "1.36 enforces the formats of numbers"
    if _leaves_spec_to_other_version(steps[-1], ours, real):
        return "1.36 lets a status write take no field of the spec from another version's manager"
    if ours["code"] in (200, 201, 422) and any(_PANIC in cause for cause in real.get("causes", ())):
        return "1.37 no longer panics on a set of lists, objects or bytes (`unstructuredSetList`)"
    return ""


def _leaves_spec_to_other_version(step: Object, ours: Object, real: Object) -> bool:
    """`getStatusResetFields` names the spec in all versions. 1.34 named it only in that of the request."""
    if not step["verb"].endswith("status") or ours == real:
        return False
    for name in ours.keys() | real.keys():
        if ours.get(name) == real.get(name):
            continue
        if not name.startswith("fields of ") or f"/{step.get('version', STRICT)} " in name:
            return False
        our_fields = dict(ours.get(name, {}))
        if our_fields.pop("f:spec", None) is None or our_fields != real.get(name, {}):
            return False
    return True


def _enforces_number_format(ours: Object, real: Object) -> bool:
    """`numberValidator` of kube-openapi now gets type and format. 1.34 dropped both."""
    our_causes = set(ours.get("causes", ()))
    real_causes = set(real.get("causes", ()))
    only_ours = our_causes - real_causes
    is_new = re.compile("Checked value must be of type|must be of type (int32|int64|double)").search
    is_old = re.compile("must be of type (integer|number)").search
    # The rules of a default run only if it fits its schema.
    refused_defaults = tuple(found[0] for found in map(_DEFAULT.match, only_ours) if found)
    only_real = {cause for cause in real_causes - our_causes if not cause.startswith(refused_defaults)}
    return bool(only_ours) and all(map(is_new, only_ours)) and all(map(is_old, only_real))
