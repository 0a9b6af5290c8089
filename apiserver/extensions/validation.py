"""Validates values against a schema, with the same errors as kube-openapi. Pure.

Updates use ratcheting (KEP-4008): an error in a value that has not changed is ignored.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import orjson

from apimachinery import field as causes
from apimachinery.errors import Cause
from apiserver.extensions.structural import INT_OR_STRING, MISSING, Schema, correlated
from componentbase.cel import formats, regex

NOWHERE = "<nil>"  # the field in errors of allOf, anyOf, oneOf and not
_FLOAT32 = 3.4028234663852886e38


@dataclass(slots=True)
class Result:
    """The errors of a value. `checks` is the number of validators that applied to it.

    Of several schemas that fail, the one with the most checks is the closest match.
    """

    causes: list[Cause] = field(default_factory=list)
    checks: int = 0

    def merge(self, other: Result) -> None:
        self.causes += other.causes
        self.checks += other.checks


def validate(value: Any, schema: Schema, path: str = "", old: Any = MISSING) -> Iterator[Cause]:
    """The errors of a value. `old` is the stored value at the same place, if there is one."""
    result = Result()
    _validate(value, schema, path, old, result)
    yield from result.causes


def sort_of(value: Any) -> str:
    """The JSON type of a value, as it is named in schemas."""
    return _SORTS[type(value)]


_SORTS = {
    bool: "boolean",
    str: "string",
    int: "integer",
    float: "number",
    list: "array",
    dict: "object",
    type(None): "null",
}


def _validate(value: Any, schema: Schema, path: str, old: Any, result: Result) -> None:
    if old is not MISSING and value == old:
        return
    if value is None:
        if schema.get("type") and not schema.get("nullable"):
            result.causes.append(_mistyped(path, str(schema["type"]), "null"))
        return
    kind = sort_of(value)
    if kind == "integer" and not -(1 << 63) <= value < 1 << 63:
        kind, value = "number", float(value)  # the same as in Kubernetes' JSON decoder
    result.checks += 3
    _type(value, kind, schema, path, result)
    if "allOf" in schema or "anyOf" in schema or "oneOf" in schema or "not" in schema:
        _junctors(value, schema, path, result)
    _BY_KIND[kind](value, schema, path, old, result)
    if schema.get("enum") and not any(_same(value, item) for item in schema["enum"]):
        result.causes.append(causes.not_supported(path, value, map(_plain, schema["enum"])))


def _same(value: Any, other: Any) -> bool:
    return bool(value == other) and isinstance(value, bool) is isinstance(other, bool)


def _plain(value: Any) -> str:
    return value if isinstance(value, str) else orjson.dumps(value).decode()


def _type(value: Any, kind: str, schema: Schema, path: str, result: Result) -> None:
    wanted = ("integer", "string") if schema.get(INT_OR_STRING) else (schema.get("type") or kind,)
    fits = kind in wanted or ("number" in wanted and kind == "integer")
    if not fits and "integer" in wanted and kind == "number":
        fits = value.is_integer() and abs(value) < 1 << 53
    if not fits and schema.get("format") and kind in ("string", "array") and wanted == ("string",):
        return  # formats apply only to strings, and nothing checks lists
    if not fits:
        result.causes.append(_mistyped(path, ",".join(wanted), kind))


def _mistyped(path: str, wanted: str, found: str) -> Cause:
    text = f'Invalid value: "{found}": {path} in body must be of type {wanted}: "{found}"'
    return Cause("FieldValueTypeInvalid", text, path or NOWHERE)


def _bad(path: str, shown: Any, text: str) -> Cause:
    return causes.invalid(path or NOWHERE, shown, f"{path} in body {text}")


def _unplaced(text: str) -> Cause:
    return causes.invalid(NOWHERE, "", text)


# -- scalars ------------------------------------------------------------------------------------------------


def _string(value: str, schema: Schema, path: str, old: Any, result: Result) -> None:
    """Check length, pattern and format. Of length and pattern, only the first error is reported."""
    result.checks += 1
    most, least, pattern = schema.get("maxLength"), schema.get("minLength"), schema.get("pattern")
    if most is not None and len(value) > most:
        result.causes.append(causes.too_long(path, most))
    elif least is not None and len(value) < least:
        result.causes.append(_bad(path, value, f"should be at least {least} chars long"))
    elif pattern and not regex.matches(value, pattern):
        result.causes.append(_bad(path, value, f"should match '{pattern}'"))
    known = formats.check_for(schema["format"]) if schema.get("format") else None
    if known is not None:
        result.checks += 1
        if not known(value):
            text = f"{path} in body must be of type {schema['format']}: {causes.show(value)}"
            shown = f"Invalid value: {causes.show(value)}: {text}"
            result.causes.append(Cause("FieldValueTypeInvalid", shown, path or NOWHERE))


def _number(value: float, schema: Schema, path: str, old: Any, result: Result) -> None:
    result.checks += 2
    if not _in_range(value, schema):
        format_name = f"with format {schema['format']}" if schema.get("format") else "(default format)"
        text = f"Checked value must be of type {schema.get('type', '')} {format_name} in {path}"
        result.causes.append(_unplaced(text))
    if (factor := schema.get("multipleOf")) and not _is_multiple(value, factor):
        result.causes.append(_bad(path, value, f"should be a multiple of {_plain(factor)}"))
    for name, sign, words in (("maximum", 1, "less"), ("minimum", -1, "greater")):
        limit, is_open = schema.get(name), schema.get(f"exclusive{name.title()}")
        if limit is None or (value - limit) * sign < 0 or (value == limit and not is_open):
            continue
        text = f"should be {words} than {'' if is_open else 'or equal to '}{_plain(limit)}"
        result.causes.append(_bad(path, value, text))


def _in_range(value: float, schema: Schema) -> bool:
    """True if the number is in the range of its type and format."""
    format_name = schema.get("format")
    if schema.get("type") == "integer":
        bits = 31 if format_name == "int32" else 63
        return (isinstance(value, int) or value.is_integer()) and -(1 << bits) <= value < 1 << bits
    return format_name not in ("float", "float32") or abs(value) <= _FLOAT32


def _is_multiple(value: float, factor: float) -> bool:
    if isinstance(value, int) and isinstance(factor, int):
        return value % factor == 0
    quotient = value / factor
    return math.isfinite(quotient) and quotient == round(quotient)


def _boolean(value: bool, schema: Schema, path: str, old: Any, result: Result) -> None:
    """Does nothing: only the type of a boolean is checked."""


# -- containers ---------------------------------------------------------------------------------------------


def _array(value: list[Any], schema: Schema, path: str, old: Any, result: Result) -> None:
    result.checks += 2
    items = schema.get("items")
    if items:
        before = correlated(old, schema) if isinstance(old, list) else None
        for at, item in enumerate(value):
            earlier = before(item) if before else None
            _validate(item, items, f"{path}[{at}]", MISSING if earlier is None else earlier, result)
    if (least := schema.get("minItems")) is not None and len(value) < least:
        result.causes.append(_bad(path, len(value), f"should have at least {least} items"))
    if (most := schema.get("maxItems")) is not None and len(value) > most:
        result.causes.append(causes.too_many(path, len(value), most))


def _object(value: dict[str, Any], schema: Schema, path: str, old: Any, result: Result) -> None:
    result.checks += 1
    if (least := schema.get("minProperties")) is not None and len(value) < least:
        result.causes.append(_bad(path, len(value), f"should have at least {least} properties"))
        return
    if (most := schema.get("maxProperties")) is not None and len(value) > most:
        result.causes.append(causes.too_many(path, len(value), most))
        return
    properties, rest = schema.get("properties") or {}, schema.get("additionalProperties")
    earlier = old if isinstance(old, dict) and schema.get("x-kubernetes-map-type") != "atomic" else {}
    for name, item in value.items():
        below = properties.get(name, rest)
        if isinstance(below, Mapping):
            where = f"{path}.{name}" if path else name
            _validate(item, below, where, earlier.get(name, MISSING), result)
        elif rest is False and name not in properties:
            result.causes.append(_bad(path, "", f"is a forbidden property: {name}"))
    for name in schema.get("required") or ():
        if name not in value:
            result.causes.append(causes.required(f"{path}.{name}" if path else name))


_BY_KIND: Mapping[str, Callable[[Any, Schema, str, Any, Result], None]] = {
    "array": _array,
    "boolean": _boolean,
    "integer": _number,
    "number": _number,
    "object": _object,
    "string": _string,
}


# -- allOf, anyOf, oneOf, not -------------------------------------------------------------------------------


def _alone(value: Any, schema: Schema, path: str) -> Result:
    result = Result()
    _validate(value, schema, path, MISSING, result)
    return result


def _junctors(value: Any, schema: Schema, path: str, result: Result) -> None:
    """Check allOf, anyOf, oneOf and not. If no schema matches, report the errors of the closest one."""
    if schema.get("anyOf"):
        tried = [_alone(value, below, path) for below in schema["anyOf"]]
        fitting = next((one for one in tried if not one.causes), None)
        if fitting is None:
            result.causes.append(_unplaced(f'"{path}" must validate at least one schema (anyOf)'))
        result.merge(fitting or max(tried, key=lambda one: one.checks))
    if schema.get("oneOf"):
        _one_of(value, schema["oneOf"], path, result)
    if schema.get("allOf"):
        tried = [_alone(value, below, path) for below in schema["allOf"]]
        for one in tried:
            result.merge(one)
        if any(one.causes for one in tried):
            none = "" if any(not one.causes for one in tried) else ". None validated"
            result.causes.append(_unplaced(f'"{path}" must validate all the schemas (allOf){none}'))
    if schema.get("not") is not None and not _alone(value, schema["not"], path).causes:
        result.causes.append(_unplaced(f'"{path}" must not validate the schema (not)'))


def _one_of(value: Any, schemas: list[Schema], path: str, result: Result) -> None:
    tried = [_alone(value, below, path) for below in schemas]
    fitting = [one for one in tried if not one.causes]
    if len(fitting) == 1:
        result.merge(fitting[0])
        return
    found = f"Found {len(fitting)} valid alternatives" if fitting else "Found none valid"
    result.causes.append(_unplaced(f'"{path}" must validate one and only one schema (oneOf). {found}'))
    if not fitting:
        result.merge(max(tried, key=lambda one: one.checks))
