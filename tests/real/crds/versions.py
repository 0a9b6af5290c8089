"""The differences between the real server of the tests (1.34) and the version that we follow (1.36).

Each names the place in 1.36's source. Our side is tested by rows of `examples.py`.
"""

from __future__ import annotations

import re
from typing import Any

from apimachinery.objects import Object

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
    if _keeps_emptied_value(steps, ours, real):
        return "1.36 keeps a map or list that an apply has emptied"
    if any("hash of unhashable type" in cause for cause in real.get("causes", ())):
        return "1.34 and 1.36 panic on a set of lists or objects (`unstructuredSetList`), which we compare"
    return ""


def _keeps_emptied_value(steps: list[Object], ours: Object, real: Object) -> bool:
    """`typed/remove.go` of structured-merge-diff 6.3.2 leaves `{}` or `[]` where 6.3.0 left a null."""
    *earlier, last = steps
    if not last["verb"].startswith("apply") or not {ours["code"], real["code"]} <= {200, 409, 422}:
        return False
    part = "status" if last["verb"].endswith("status") else "spec"
    applied_before = [step for step in earlier if step["verb"] == last["verb"] and "name" not in step]
    refuses_null = any('Invalid value: "null"' in cause for cause in real.get("causes", ()))
    return any(
        _is_emptied(step["body"].get(part), last["body"].get(part), by_omission=refuses_null)
        for step in applied_before
    )


def _is_emptied(before: Any, after: Any, *, by_omission: bool) -> bool:
    """True if a configuration has nothing in a map or list in which an earlier one had something.

    An omitted map or list stays only if it has another owner. The real server then shows its null.
    """
    if not isinstance(before, (dict, list)) or not before:
        return False
    if after in (None, {}, []):
        return True
    if isinstance(before, dict) and isinstance(after, dict):
        names = before.keys() if by_omission else before.keys() & after.keys()
        return any(_is_emptied(before[name], after.get(name), by_omission=by_omission) for name in names)
    if isinstance(before, list) and isinstance(after, list):
        return any(_is_emptied(old, new, by_omission=by_omission) for old in before for new in after)
    return False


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
