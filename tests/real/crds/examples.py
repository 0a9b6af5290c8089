"""One small case for each rule. Both servers play them, and ours alone in a quick test."""

from __future__ import annotations

from typing import Any, NamedTuple

from apimachinery.objects import Object
from tests.real.crds.cases import LOOSE, STRICT


class Example(NamedTuple):
    """`code` and `expected` are about the last response.

    `expected` is a text in its causes or warnings, or some parts of `responses.comparable`; None if absent.
    """

    case: Object
    code: int
    expected: str | Object
    since: int = 0  # the first minor version of the real server that behaves so


def example(
    schema: Object, steps: list[Object], code: int, expected: str | Object, loose: Any = None, since: int = 0
) -> Example:
    """The spec and the status both have this schema."""
    case = {"schema": fields(spec=schema, status=schema), "steps": steps}
    if loose:
        case["loose"] = fields(spec=loose, status=loose)
    return Example(case, code, expected, since)


def write(verb: str, value: Any, version: str = STRICT, **more: Any) -> Object:
    part = "status" if verb.endswith("status") else "spec"
    return {"verb": verb, "version": version, "body": {part: value, **more}}


def create(value: Any) -> list[Object]:
    return [write("create", value)]


def apply(*values: Any) -> list[Object]:
    return [write("apply", value) for value in values]


def change(old: Any, new: Any, verb: str = "update") -> list[Object]:
    """The old value is stored through the version without checks."""
    return [write("create", old, LOOSE), write(verb, new)]


def fields(**properties: Object) -> Object:
    return {"type": "object", "properties": properties}


def map_of(schema: Object) -> Object:
    return {"type": "object", "maxProperties": 5, "additionalProperties": schema}


def list_of(schema: Object, list_type: str = "atomic") -> Object:
    return {"type": "array", "maxItems": 5, "items": schema, "x-kubernetes-list-type": list_type}


def rule(text: str, **more: Any) -> Object:
    return {"x-kubernetes-validations": [{"rule": text, **more}]}


INT: Object = {"type": "integer"}
NUMBER: Object = {"type": "number"}
TEXT: Object = {"type": "string", "maxLength": 50}
DATE = TEXT | {"format": "date"}
POSITIVE = INT | {"minimum": 1}
PAIR = fields(a=INT, b=INT)
KEYED = list_of(fields(key=INT) | {"required": ["key"]}, "map") | {"x-kubernetes-list-map-keys": ["key"]}
NULLABLE: Object = {"nullable": True}
ATOMIC: Object = {"x-kubernetes-map-type": "atomic"}
PRESERVE: Object = {"x-kubernetes-preserve-unknown-fields": True}
EMBEDDED: Object = {"type": "object", "x-kubernetes-embedded-resource": True, **PRESERVE}
IMMUTABLE = rule("self == oldSelf")
CREATOR = f"fields of create example.com/{LOOSE} "
UPDATER = f"fields of update example.com/{STRICT} "
A1, A2, AB = {"a": 1}, {"a": 2}, {"a": 1, "b": 1}
NULL_A = {"a": None}

# fmt: off
EXAMPLES = {
    # Pruning and defaults.
    "lists below preserve keep their fields": example(PRESERVE, create([[A1]]), 201, {"spec": [[A1]]}),
    "a null in a map is dropped": example(map_of(INT), create(NULL_A), 201, {"spec": {}}),
    "a null in a map is defaulted": example(map_of(INT | {"default": 1}), create(NULL_A), 201, {"spec": A1}),
    "a null item is defaulted": example(list_of(INT | {"default": 1}), create([None]), 201, {"spec": [1]}),
    "a create returns the default status": example(PAIR | {"default": A1}, create({}), 201, {"status": A1}),
    "a merge patch drops nulls in items": example(
        PRESERVE, change(1, [NULL_A], "patch"), 200, {"spec": [{}]}),
    "a default passes rules without an old value": example(
        INT | {"default": 1} | rule("oldSelf.hasValue()", optionalOldSelf=True), [], 422, "failed rule"),
    "a default's rule must compile": example(
        PAIR | {"default": {}} | rule("!has(self.c)"), [], 422, "rule compile error"),
    "a default's rule needs a type": example(
        map_of(PRESERVE) | {"default": {}} | rule("true"), [], 422, "initialization error"),
    # Values.
    "null is in no enum": example(INT | NULLABLE | {"enum": [1]}, create(None), 422, "Unsupported value"),
    "an enum stops the rules": example(INT | {"enum": [1]} | rule("true"), create(2), 422, "not checked"),
    "too few fields hide no error": example(
        PAIR | {"minProperties": 1, "required": ["a"]}, create({}), 422, "spec.a: Required"),
    "a multiple may be rounded": example(NUMBER | {"multipleOf": 0.1}, create(0.3), 201, {"spec": 0.3}),
    "an integer cuts the factor": example(NUMBER | {"multipleOf": 0.5}, create(1), 422, "be positive: 0"),
    "an integer cuts the limit": example(NUMBER | {"minimum": 0.5}, create(0), 201, {"spec": 0}),
    "numbers look as in Go": example(NUMBER | {"maximum": 2000000}, create(3000000.5), 422, "equal to 2e+06"),
    "int32 has a range": example(INT | {"format": "int32"}, create(1 << 31), 422, "with format int32"),
    "a type error names the format": example(DATE, create(1), 422, 'must be of type date: "int64"'),
    "a CIDR has no zone": example(TEXT | {"format": "cidr"}, create("fe80::1%a/64"), 422, "of type cidr"),
    "each dash of a UUID is optional": example(
        TEXT | {"format": "uuid"}, create("0" * 8 + "-" + "0" * 24), 201, {"generation": 1}),
    "a status is checked alone": example(
        fields(a=POSITIVE), change({}, {"a": 0}, "update status"), 422, "status.a: Invalid value: 0: a in"),
    "resources in a status are not checked": example(
        fields(a=EMBEDDED), change({}, {"a": {}}, "update status"), 200, {"status": {"a": {}}}),
    "a finalizer should have a domain": example(
        INT, [write("create", 1, metadata={"finalizers": ["a"]})], 201, "prefer a domain-qualified"),
    # Ratcheting.
    "atomic maps ratchet": example(
        map_of(POSITIVE) | ATOMIC, change({"a": 0}, {"a": 0, "b": 1}), 200, {"generation": 2}),
    "the order of a list map is no change": example(
        KEYED | {"maxItems": 1}, change([{"key": 1}, {"key": 2}], [{"key": 2}, {"key": 1}]),
        200, {"generation": 2}),
    "an unknown field is a change": example(
        fields(a=INT) | PRESERVE | {"maxProperties": 1}, change(AB, AB), 422, "at most 1 item"),
    "a ratcheted rule warns": example(
        list_of(TEXT | rule("self == ''")), change(["ä"], ["ä"]), 200, 'spec[0]: Invalid value: "ä": failed'),
    "a refusal has the warnings too": example(
        map_of(INT | rule("self > 1")), change(A1, AB), 422,
        {"warnings": ["spec[a]: Invalid value: 1: failed rule: self > 1"]}),
    # Rules.
    "atomic objects have old values": example(
        fields(a=INT | IMMUTABLE) | ATOMIC, change(A1, A2), 422, "spec.a: Invalid value: 2: failed"),
    "atomic maps have old values": example(map_of(INT | IMMUTABLE) | ATOMIC, change(A1, A2), 422, "spec[a]"),
    "an old null is no old value": example(DATE | NULLABLE | IMMUTABLE, change(None, "2020-01-01"), 200, {}),
    "a null field counts in equality": example(
        fields(a=INT | NULLABLE) | IMMUTABLE, change(NULL_A, {}), 422, "failed rule"),
    "a null item is no string": example(
        list_of(TEXT | NULLABLE) | rule("self[0] != 'a'"), create([None]), 201, {"spec": [None]}),
    "a null item has no fields": example(
        list_of(PAIR | NULLABLE) | rule("!has(self[0].a)"), create([None]), 201, {"spec": [None]}),
    "an unread bad value does no harm": example(
        fields(a=DATE, b=INT) | rule("has(self.b)"), change({"a": "x"}, {"a": "x", "b": 1}), 200, {}),
    "a bad value fails its reader": example(
        DATE | IMMUTABLE, change("2021-02-29", "2021-02-28"), 422, "day out of range evaluating rule"),
    "rules read the base64 of URLs": example(
        TEXT | {"format": "byte"} | rule("size(self) > 0"), create("+/+/"), 422, "illegal base64"),
    "an optional old value has escapes": example(
        fields(namespace=INT) | rule("has(oldSelf.value().__namespace__)", optionalOldSelf=True),
        change({"namespace": 1}, {}), 200, {}, since=37),
    "an optional old value has plain names": example(
        fields(namespace=INT) | rule("oldSelf.value().namespace == self.namespace", optionalOldSelf=True),
        change({"namespace": 1}, {"namespace": 1}), 200, {"warnings": []}),
    "a field path may be a key": example(
        map_of(INT) | rule("false", fieldPath=".a"), create({}), 422, "spec.[a]: Invalid"),
    "a set finds a whole number": example(
        list_of(NUMBER, "set") | IMMUTABLE, change([1], [1]), 200, {}, since=37),
    "a set finds a date": example(
        list_of(DATE, "set") | rule("self == self"), create(["2021-02-28"]), 201, {}, since=37),
    "a set of objects has a warning": example(
        list_of(PAIR | ATOMIC, "set"), [], 201, "is not supported by server-side apply", since=37),
    "a set of objects cannot be compared": example(
        list_of(PAIR | ATOMIC, "set") | rule("self == self"), create([A1]), 422, "scalar values", since=37),
    "a search may begin after the end": example(
        TEXT | rule("'ab'.indexOf('b', 3) == -1 && 'ab'.indexOf('', 3) == 2 && 'ab'.lastIndexOf('b', 2) < 0"),
        create(""), 201, {}, since=37),
    "a number is no duration": example(
        INT | rule("duration(self) > duration('1s')"), [], 422, "no matching overload", since=37),
    "a name has a bounded cost": example(
        fields() | {"x-kubernetes-embedded-resource": True} | PRESERVE
        | rule("self.metadata.name.contains(self.metadata.generateName)"), [], 201, {}, since=37),
    "both forms of matches have a cost": example(
        fields(a={"type": "string"}) | rule("matches(self.a, self.a)"), [], 422, "cost", since=37),
    "an item cannot be compared with null": example(
        list_of(PAIR | NULLABLE) | IMMUTABLE, change([None], [A1]), 422, "no such overload"),
    "a null field of an optional old value is absent": example(
        fields(a=PAIR | NULLABLE) | rule("self == oldSelf.orValue(self)", optionalOldSelf=True),
        change(NULL_A, {"a": {}}), 422, "failed rule", since=37),
    "unknown fields are compared with those of an optional old value": example(
        PRESERVE | PAIR | rule("self == oldSelf.orValue(self)", optionalOldSelf=True),
        change({"c": 1}, {"c": 2}), 422, "failed rule", since=37),
    "a null without a type fails its reader": example(
        fields(a=list_of(PRESERVE), b=INT) | rule("self == self"), create({"a": [None]}), 422, "got null"),
    # Apply and ownership.
    "true and 1 differ": example(
        fields(a=PRESERVE), [*change({}, {"a": True}), write("update", A1)], 200, {"generation": 3}),
    "a status of 1 replaces true": example(
        fields(a=PRESERVE, b=INT) | rule("has(self.b) || self != oldSelf"),
        [*create({"b": 1}), *(write("update status", {"a": value}) for value in (True, 1, True))], 200, {}),
    "an ignored status is taken from another version": example(
        PAIR, [*create(A1), write("update status", A1, LOOSE, spec=A1), write("update", A1)],
        200, {f"fields of update example.com/{LOOSE} status": None}),
    "apply keeps what another version owns": example(
        PAIR, [write("create", AB, LOOSE), *apply(AB, A1)], 200, {"spec": AB}),
    "apply makes an emptied map null": example(PAIR, apply(A1, {}), 422, 'must be of type object: "null"'),
    "apply makes an emptied map of another owner null": example(
        fields(a=map_of(INT), b=INT), [write("create", {"a": {}}), *apply({"a": A1}, {"b": 1})],
        422, 'must be of type object: "null"'),
    "apply clears a nullable object": example(
        fields(a=PAIR | NULLABLE | {"required": ["a"]}), apply({"a": A1}, NULL_A), 200, {"spec": NULL_A}),
    "apply keeps a null": example(PAIR, apply(NULL_A), 422, 'must be of type integer: "null"'),
    "apply names each wrong type": example(
        PAIR, apply({"a": "", "b": True}), 500, "(int or float), got bool"),
    "apply checks atomic values": example(list_of(PAIR), apply([{"c": 1}]), 500, "not declared in schema"),
    "apply needs some key": example(KEYED, apply([{}]), 500, 'omits all key fields ["key"]'),
    "apply prunes silently below preserve": example(
        fields(a=PAIR) | PRESERVE, apply({"a": {"c": 1}}), 201, {"spec": {"a": {}}, "warnings": []}),
    "apply prunes after validation": example(
        fields(a=PAIR | {"maxProperties": 1}) | PRESERVE, apply({"a": {"a": 1, "c": 1}}), 422, "Too many: 2"),
    "apply prunes after the generation is counted": example(
        fields(a=PAIR) | PRESERVE, apply(*[{"a": {"a": 1, "c": 1}}] * 2), 200, {"generation": 2}),
    "apply needs the field in each owner's version": example(
        PAIR, change(A1, AB, "apply"), 500, "failed to convert new object", loose=fields(a=INT)),
    "an update then keeps the old owners": example(
        PAIR, change(A1, AB), 200, {CREATOR: {"f:spec": {".": {}, "f:a": {}}}, UPDATER: None},
        loose=fields(a=INT), since=37),
    "a set of objects has no owners": example(
        list_of(PAIR | ATOMIC, "set"), [write("create", [A1], LOOSE)], 201, {CREATOR: None}),
    "null and empty differ": example(PAIR | NULLABLE, change(None, {}), 200, {UPDATER: {"f:spec": {}}}),
    "the first apply leaves the status unowned": example(
        PAIR | {"default": A1},
        [*create(A1), write("patch", A1, metadata={"managedFields": [{}]}), *apply(A1)],
        200, {f"fields of before-first-apply example.com/{STRICT} ": {"f:spec": {".": {}, "f:a": {}}}}),
    # Calls with a null.
    "an operator is named": example(
        list_of(INT | NULLABLE) | rule("self[0] > 0"), create([None]), 422, "no such overload: _>_"),
    "a function is named with the types": example(
        list_of(TEXT | NULLABLE) | rule("isIP(self[0])"), create([None]), 422, "overload: isIP(null_type)"),
}
# fmt: on
