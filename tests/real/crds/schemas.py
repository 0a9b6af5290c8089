"""Makes a structural schema from a seed, with rules at each position. A few are invalid on purpose."""

from __future__ import annotations

import re
from random import Random

from apimachinery.objects import Object
from tests.real.crds import values

RULES = "x-kubernetes-validations"
# The names of fields, and how a rule spells them.
FIELDS = {"a": "a", "b": "b", "c": "c", "namespace": "__namespace__", "x-y": "x__dash__y", "if": "__if__"}
# Rules for a value `$` of each kind. `@` is its old value.
FOR_ALL = ["$ == @", "$ != @", "$ == $"]
FOR_KIND = {
    "string": [
        *("size($) > 1", "$.startsWith('a')", "$.matches('^[a-z]*$')", "$ in ['a', 'ab']", "$ >= @"),
        *("$.lowerAscii() == $", "int($) > 0", "$.split('-')[1] != ''", "isIP($)", "isQuantity($)"),
    ],
    "integer": ["$ > 0", "$ % 2 == 0", "10 / $ > 1", "$ >= @", "double($) < 3.5", "$ * $ * $ >= 0"],
    "number": ["$ > 0.5", "$ >= @", "int($) < 3", "$ + 0.5 != 2.0", "type($) == double"],
    "boolean": ["$", "!$", "$ || !@"],
    "int-or-string": ["type($) == int ? $ > 0 : $.endsWith('%')", "$ == 1", "$ > 0", "type($) == type(@)"],
    "date-time": ["$ > timestamp('2021-01-01T00:00:00Z')", "$ >= @", "$.getFullYear() > 2020"],
    "date": ["$ < timestamp('2021-01-01T00:00:00Z')", "$ >= @"],
    "duration": ["$ < duration('1h')", "$ >= @"],
    "byte": ["size($) > 1", "$ == b'a'"],
    "array": ["size($) < 3", "size($) >= size(@)", "@.all(old, old in $)", "size($ + @) > 2", "$[0] == $[0]"],
    "map": ["'k1' in $", "size($) < 2", "$.all(key, key != 'k2')", "@.all(key, key in $)", "has($.k1)"],
}
LIMITS = {
    "string": [
        *({"minLength": 1}, {"maxLength": 2}, {"pattern": "^[a-z]+$"}, {"enum": ["a", "ab", "1"]}),
        *({"not": {"enum": ["a"]}}, {"anyOf": [{"minLength": 3}, {"pattern": "^a"}]}),
    ],
    "integer": [
        *({"minimum": 0}, {"maximum": 3, "exclusiveMaximum": True}, {"multipleOf": 2}, {"enum": [0, 1, 2]}),
        *({"format": "int32"}, {"format": "int64"}, {"allOf": [{"minimum": 1}, {"maximum": 2000000}]}),
    ],
    "number": [
        *({"minimum": 0.5, "exclusiveMinimum": True}, {"maximum": 2}, {"multipleOf": 0.5}),
        *({"format": "double"}, {"multipleOf": 0.1}, {"maximum": 2000000}),
    ],
    "array": [{"minItems": 1}, {"maxItems": 2}],
    "object": [{"minProperties": 1}, {"maxProperties": 2}],
}
VALUE_CHECKS = {RULES, "oneOf"} | {name for limits in LIMITS.values() for limit in limits for name in limit}


def kind_of(schema: Object) -> str:
    if schema.get("x-kubernetes-int-or-string"):
        return "int-or-string"
    if "additionalProperties" in schema:
        return "map"
    return schema["format"] if schema.get("format") in FOR_KIND else schema.get("type", "any")


class Generator:
    def __init__(self, random: Random) -> None:
        self._random = random

    def _sometimes(self, chance: float) -> bool:
        return self._random.random() < chance

    def root(self) -> Object:
        spec = self._decorated(self._object(2, has_old=True), has_old=True)
        status = self._decorated(self._object(1, has_old=True), has_old=True)
        schema: Object = {"type": "object", "properties": {"spec": spec, "status": status}}
        if self._sometimes(0.3):
            schema[RULES] = [self._rule(schema, has_old=True), {"rule": "self.metadata.name != 'second'"}]
        if self._sometimes(0.2):
            schema["required"] = ["spec"]
        return schema

    def _any(self, depth: int, *, has_old: bool) -> Object:
        """`has_old` is False in a list without keys, where a rule may not use the old value."""
        if depth == 0 or self._sometimes(0.45):
            return self._decorated(self._scalar(), has_old=has_old)
        make = self._random.choice([self._object, self._map, self._list, self._list])
        return self._decorated(make(depth - 1, has_old=has_old), has_old=has_old)

    def _scalar(self) -> Object:
        text = {"type": "string", "maxLength": 50}
        formatted = {**text, "format": self._random.choice([*values.FORMATS, "date-time", "duration"])}
        preserved = {"x-kubernetes-preserve-unknown-fields": True}
        usual = [text, formatted, {"type": "integer"}, {"type": "number"}]
        rare = [{"type": "boolean"}, {"x-kubernetes-int-or-string": True}, preserved]
        embedded = {"type": "object", "x-kubernetes-embedded-resource": True, **preserved}
        return dict(self._random.choice([*usual * 3, *rare, embedded]))

    def _object(self, depth: int, *, has_old: bool) -> Object:
        names = self._random.sample(list(FIELDS), self._random.randint(1, 3))
        properties = {name: self._any(depth, has_old=has_old) for name in names}
        schema: Object = {"type": "object", "properties": properties}
        if self._sometimes(0.25):
            schema["required"] = names[:1]
        if self._sometimes(0.2):
            schema["x-kubernetes-map-type"] = self._random.choice(["atomic", "granular"])
        if self._sometimes(0.1):
            schema["x-kubernetes-preserve-unknown-fields"] = True
        if self._sometimes(0.08):
            schema[self._random.choice(["oneOf", "anyOf"])] = [{"required": [name]} for name in names]
        return schema

    def _map(self, depth: int, *, has_old: bool) -> Object:
        schema = {
            "type": "object",
            "maxProperties": 5,
            "additionalProperties": self._any(depth, has_old=has_old),
        }
        if self._sometimes(0.3):
            schema["x-kubernetes-map-type"] = "atomic"
        return schema

    def _list(self, depth: int, *, has_old: bool) -> Object:
        schema: Object = {"type": "array", "maxItems": 5}
        list_type = self._random.choice(["", "atomic", "set", "map", "map"])
        if list_type:
            schema["x-kubernetes-list-type"] = list_type
        if list_type != "map":
            schema["items"] = self._any(0 if list_type == "set" else depth, has_old=False)
            return schema
        keys: Object = {"key": {"type": "string", "maxLength": 50}}
        if self._sometimes(0.3):
            keys["port"] = {"type": "integer", "default": 1}
        items = self._object(depth, has_old=has_old)
        items["properties"] |= keys
        items["required"] = ["key"]
        schema["items"] = self._decorated(items, has_old=has_old)
        schema["x-kubernetes-list-map-keys"] = list(keys)
        return schema

    def _decorated(self, schema: Object, *, has_old: bool) -> Object:
        if schema.get("type") in LIMITS and self._sometimes(0.25):
            schema |= self._random.choice(LIMITS[schema["type"]])
        if self._sometimes(0.12):
            schema["nullable"] = True
        if kind_of(schema) != "any" and self._sometimes(0.25):
            schema[RULES] = [self._rule(schema, has_old=has_old or self._sometimes(0.05))]
        # A random default seldom passes rules and formats. The CRD is then refused, and tests no object.
        is_demanding = RULES in str(schema) or "format" in str(schema)
        if self._sometimes(0.02 if is_demanding else 0.15):
            schema["default"] = values.Generator(self._random, mistakes=0).value(schema)
        return schema

    def _rule(self, schema: Object, *, has_old: bool) -> Object:
        template = self._template(schema, has_old=has_old)
        rule: Object = {"rule": _replace_value(template, "self")}
        if "@" in template and self._sometimes(0.25):
            guard = self._random.choice(["!oldSelf.hasValue() ||", "oldSelf.hasValue() &&"])
            rule = {
                "rule": f"{guard} ({rule['rule'].replace('@', 'oldSelf.value()')})",
                "optionalOldSelf": True,
            }
        rule["rule"] = rule["rule"].replace("@", "oldSelf")
        if self._sometimes(0.3):
            rule |= self._random.choice(
                [{"message": "no"}, {"messageExpression": "self == self ? 'so' : ''"}]
            )
        if self._sometimes(0.15):
            rule["reason"] = "FieldValue" + self._random.choice(["Forbidden", "Required", "Duplicate"])
        if "properties" in schema and self._sometimes(0.2):
            rule["fieldPath"] = f"['{self._random.choice(list(schema['properties']))}']"
        return rule

    def _template(self, schema: Object, *, has_old: bool) -> str:
        """A rule for the value, or for a value inside of it."""
        if "properties" in schema and self._sometimes(0.8):
            name = self._random.choice(list(schema["properties"]))
            field = "." + FIELDS.get(name, name)
            inner = self._template(schema["properties"][name], has_old=has_old)
            inner = _replace_value(inner, "$" + field).replace("@", "@" + field)
            guarded = f"!has(${field}) || ({inner})"
            return self._random.choice([inner, guarded, guarded, guarded, f"has(${field})"])
        if "items" in schema and self._sometimes(0.4):
            inner = _replace_value(self._template(schema["items"], has_old=False), "item")
            return f"$.{self._random.choice(['all', 'exists', 'exists_one'])}(item, {inner})"
        templates = [*FOR_ALL, *FOR_KIND.get(kind_of(schema), ())]
        return self._random.choice([template for template in templates if has_old or "@" not in template])


def _replace_value(template: str, name: str) -> str:
    """Replace each `$`, but for the anchor at the end of a pattern."""
    return re.sub(r"\$(?!')", name, template)


def without_value_checks(schema: Object) -> Object:
    """The same structure, which accepts any values. What is stored through it then needs ratcheting."""
    loose = {name: part for name, part in schema.items() if name not in VALUE_CHECKS}
    if "key" not in loose.get("required", ()):
        loose.pop("required", None)
    for name in loose.keys() & {"items", "additionalProperties"}:
        loose[name] = without_value_checks(loose[name])
    if "properties" in loose:
        loose["properties"] = {name: without_value_checks(part) for name, part in loose["properties"].items()}
    return loose
