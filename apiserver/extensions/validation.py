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
from apiserver.extensions.ratcheting import NEVER_RATCHETED, is_unchanged, old_items
from apiserver.extensions.structural import INT_OR_STRING, MISSING, Schema
from componentbase.cel import formats, regex

NOWHERE = "<nil>"  # the field in errors of allOf, anyOf, oneOf and not
_FLOAT32 = 3.4028234663852886e38
_NUMBER_FORMATS = {"integer": ("int32", "int64"), "number": ("float", "double")}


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
    yield from dict.fromkeys(result.causes)


def validate_part(value: Any, schema: Schema, path: str, old: Any = MISSING) -> Iterator[Cause]:
    """The errors of a status or a default alone. Their fields start with `path`, but not their messages."""
    for cause in validate(value, schema, "", old):
        where = path if cause.field in ("", NOWHERE) else f"{path}.{cause.field.removeprefix('.')}"
        yield Cause(cause.reason, cause.message, where)


def format_of(schema: Schema) -> str:
    """The format of a schema; "" if it is unknown for the schema's type, and so ignored."""
    name: str = schema.get("format") or ""
    if not name:
        return ""
    if schema.get(INT_OR_STRING) or schema.get("type") in (None, "", "string"):
        return name if formats.check_for(name) else ""
    return name if name in _NUMBER_FORMATS.get(schema["type"], ()) else ""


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
    if old is not MISSING and is_unchanged(value, old, schema):
        return
    kind = sort_of(value)
    if kind == "integer" and not -(1 << 63) <= value < 1 << 63:
        kind, value = "number", float(value)  # the same as in Kubernetes' JSON decoder
    _type(value, kind, schema, path, result)
    if value is not None:
        result.checks += 3
        if "allOf" in schema or "anyOf" in schema or "oneOf" in schema or "not" in schema:
            _junctors(value, schema, path, result)
        _BY_KIND[kind](value, schema, path, old, result)
    if schema.get("enum") and not any(_is_choice(value, choice) for choice in schema["enum"]):
        result.causes.append(causes.not_supported(path, value, map(_plain, schema["enum"])))


def _is_choice(value: Any, choice: Any) -> bool:
    """Kubernetes first converts the value to the type of the choice. So null never matches, and 1.5 is 1."""
    if type(value) is float and type(choice) is int:
        return int(value) == choice
    return value is not None and value == choice and isinstance(value, bool) is isinstance(choice, bool)


def _plain(value: Any) -> str:
    return value if isinstance(value, str) else orjson.dumps(value).decode()


def _type(value: Any, kind: str, schema: Schema, path: str, result: Result) -> None:
    wanted = ("integer", "string") if schema.get(INT_OR_STRING) else (schema.get("type") or kind,)
    if kind in wanted or (kind == "null" and schema.get("nullable")):
        return
    if kind == "integer" and "number" in wanted:
        return
    if kind == "number" and "integer" in wanted and _is_whole(value):
        return
    format_name = format_of(schema)
    if format_name and kind == "array" and wanted == ("string",):
        return  # Kubernetes takes it for the bytes of a string
    if format_name and kind not in ("string", "array", "null"):
        own_format = {"integer": "int64", "number": "float64"}.get(kind, "")
        result.causes.append(_mistyped(path, format_name, own_format))
    else:
        result.causes.append(_mistyped(path, ",".join(wanted), kind))


def _is_whole(number: float) -> bool:
    """True for an integer, but for errors of rounding."""
    return abs(number) < 1 << 53 and math.isclose(number, round(number), rel_tol=1e-9)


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
    known = formats.check_for(schema["format"]) if format_of(schema) else None
    if known is not None:
        result.checks += 1
        if not known(value):
            text = f"{path} in body must be of type {schema['format']}: {causes.show(value)}"
            shown = f"Invalid value: {causes.show(value)}: {text}"
            result.causes.append(Cause("FieldValueTypeInvalid", shown, path or NOWHERE))


def _number(value: float, schema: Schema, path: str, old: Any, result: Result) -> None:
    result.checks += 2
    _check_range(value, "Checked", schema, path, result)
    if schema.get("multipleOf") is not None:
        factor = _operand(schema["multipleOf"], value, "MultipleOf", schema, path, result)
        if factor <= 0:
            text = f"factor MultipleOf declared for {path} must be positive: {causes.show(factor)}"
            result.causes.append(causes.invalid(path or NOWHERE, factor, text))
        elif not _is_multiple(value, factor):
            result.causes.append(_bad(path, value, f"should be a multiple of {causes.show(factor)}"))
    for name, sign, words in (("minimum", -1, "greater"), ("maximum", 1, "less")):
        if schema.get(name) is None:
            continue
        limit = _operand(schema[name], value, f"{name.title()} boundary", schema, path, result)
        is_open = schema.get(f"exclusive{name.title()}")
        if (value - limit) * sign > 0 or (value == limit and is_open):
            text = f"should be {words} than {'' if is_open else 'or equal to '}{causes.show(limit)}"
            result.causes.append(_bad(path, value, text))


def _operand(number: float, value: float, what: str, schema: Schema, path: str, result: Result) -> float:
    """A number of the schema, in the type of the value. For an integer, Kubernetes cuts off the fraction."""
    is_in_range = _check_range(number, what, schema, path, result)
    return int(number) if is_in_range and isinstance(value, int) else float(number)


def _check_range(number: float, what: str, schema: Schema, path: str, result: Result) -> bool:
    """True if the number is in the range of the schema's type and format. Adds an error if not."""
    format_name = format_of(schema)
    if schema.get("type") == "integer":
        bits = 31 if format_name == "int32" else 63
        is_in_range = number == int(number) and -(1 << bits) <= number < 1 << bits
    else:
        is_in_range = format_name != "float" or abs(number) <= _FLOAT32
    if not is_in_range:
        detail = f"with format {format_name}" if format_name else "(default format)"
        result.causes.append(_unplaced(f"{what} value must be of type {schema['type']} {detail} in {path}"))
    return is_in_range


def _is_multiple(value: float, factor: float) -> bool:
    return value % factor == 0 if isinstance(factor, int) else _is_whole(value / factor)


def _boolean(value: bool, schema: Schema, path: str, old: Any, result: Result) -> None:
    """Does nothing: only the type of a boolean is checked."""


# -- containers ---------------------------------------------------------------------------------------------


def _array(value: list[Any], schema: Schema, path: str, old: Any, result: Result) -> None:
    result.checks += 2
    items = schema.get("items")
    if items:
        for at, old_item in enumerate(old_items(value, old, schema)):
            _validate(value[at], items, f"{path}[{at}]", old_item, result)
    if (least := schema.get("minItems")) is not None and len(value) < least:
        result.causes.append(_bad(path, len(value), f"should have at least {least} items"))
    if (most := schema.get("maxItems")) is not None and len(value) > most:
        result.causes.append(causes.too_many(path, len(value), most))


def _object(value: dict[str, Any], schema: Schema, path: str, old: Any, result: Result) -> None:
    result.checks += 1
    if (least := schema.get("minProperties")) is not None and len(value) < least:
        result.causes.append(_bad(path, len(value), f"should have at least {least} properties"))
    if (most := schema.get("maxProperties")) is not None and len(value) > most:
        result.causes.append(causes.too_many(path, len(value), most))
    properties, rest = schema.get("properties") or {}, schema.get("additionalProperties")
    earlier = old if isinstance(old, dict) else {}
    for name, item in value.items():
        below = properties.get(name, rest)
        if isinstance(below, Mapping):
            where = f"{path}.{name}" if path or name not in properties else name
            old_item = MISSING if where in NEVER_RATCHETED else earlier.get(name, MISSING)
            _validate(item, below, where, old_item, result)
        elif rest is False and name not in properties:
            result.causes.append(causes.invalid(path, name, f"{path}.{name} in body is a forbidden property"))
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
