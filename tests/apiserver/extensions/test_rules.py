"""Schemas and validation rules of CustomResourceDefinitions: accepted forms, refused forms, costs."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from apiserver.extensions import cel, celvalues, declarations, embedded, schemas
from componentbase import features
from componentbase.cel import values

TEXT: Object = {"type": "string"}
SHORT: Object = {"type": "string", "maxLength": 20}


def ruled(rule: str, schema: Object, **more: Any) -> Object:
    return {**schema, "x-kubernetes-validations": [{"rule": rule, **more}]}


def wrong(schema: Object, **root: Any) -> list[tuple[str, str]]:
    """The errors in a schema: fields below `spec`, and messages."""
    whole = {"type": "object", "properties": {"spec": schema}, **root}
    found = schemas.causes(whole, "", has_status=False)
    return [(cause.field.removeprefix(".properties[spec]"), cause.message) for cause in found]


def many(item: Object, most: int | None = 20, **more: Any) -> Object:
    limit = {} if most is None else {"maxItems": most}
    return {"type": "array", "items": item, **limit, **more}


PARENT: Object = {
    "type": "object",
    "properties": {"name": SHORT, "namespace": SHORT, "port": {"type": "integer"}},
}


@pytest.mark.parametrize(
    "schema",
    [
        ruled("self.all(a, self.exists_one(b, a.name == b.name && a.port == b.port))", many(PARENT)),
        ruled("self.all(a, !has(a.__namespace__) || a.namespace != 'x')", many(PARENT)),
        ruled("self.all(key, !key.contains('*'))", {"type": "object", "additionalProperties": TEXT}),
        ruled("isURL(self) ? url(self).getScheme() in ['', 'https'] : self == ''", SHORT),
        ruled("type(self) == int ? self > 1 : self.endsWith('%')", {"x-kubernetes-int-or-string": True}),
        ruled("self == oldSelf", TEXT),
        ruled("!oldSelf.hasValue() || self > oldSelf.value()", {"type": "integer"}, optionalOldSelf=True),
        ruled("self.at > timestamp('2020-01-01T00:00:00Z') && self.for < duration('1h')", {
            "type": "object",
            "properties": {"at": {**TEXT, "format": "date-time"}, "for": {**TEXT, "format": "duration"}},
        }),
    ],
)  # fmt: skip
def test_rules_of_common_shapes_are_accepted(schema: Object) -> None:
    assert wrong(schema) == []


@pytest.mark.parametrize(
    ("schema", "place", "why"),
    [
        (ruled("self.b == 1", PARENT), "[0].rule", "undefined field 'b'"),
        (ruled("self.port == 'a'", PARENT), "[0].rule", "applied to '(int, string)'"),
        (ruled("self.port", PARENT), "[0].rule", "must evaluate to a bool"),
        (ruled("true", PARENT, messageExpression="1"), "[0].messageExpression", "must evaluate to a string"),
        (ruled("true", PARENT, fieldPath=".zz"), "[0].fieldPath", "must be a valid path"),
        (ruled("true\n", PARENT, reason="Odd"), "[0].reason", "Unsupported value"),
        (ruled("self\n== 'a'", SHORT), "[0].message", "must be specified if rule contains line"),
        (ruled("true", SHORT, optionalOldSelf=True), "[0].optionalOldSelf", "may not be set"),
        (ruled("self.all(a, self.all(b, a == b))", many(TEXT, None)), "[0].rule", "of more than 100x"),
    ],
)  # fmt: skip
def test_what_is_wrong_with_a_rule_is_named(schema: Object, place: str, why: str) -> None:
    field, message = wrong(schema)[0]
    assert field == f".x-kubernetes-validations{place}" and why in message


def test_a_field_may_be_named_like_a_word_of_the_language() -> None:
    rule = "self.namespace == 'a' && self.?namespace.hasValue() && has(self.__namespace__)"
    rules = cel.compile_rules(ruled(rule, PARENT))
    assert not list(rules.check({"namespace": "a"})) and list(rules.check({"namespace": "b"}))


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        ({"type": "object", "properties": {"a": {}}}, True),
        ({"type": "array", "items": {"type": "object", "additionalProperties": PARENT}}, True),
        ({"type": "array", "items": {"type": "object", "additionalProperties": {}}}, False),
        ({"type": "object", "additionalProperties": True}, True),
        ({"type": "array"}, False),
        ({"properties": {"a": TEXT}}, False),
    ],
)
def test_whether_a_schema_has_a_type_is_known_without_declaring_its_fields(
    schema: Object, expected: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert (declarations.declared(schema) is not None) is expected
    monkeypatch.setattr(declarations, "escape", lambda name: pytest.fail(f"{name} was declared"))
    assert declarations.has_type(schema) is expected


def test_all_rules_together_have_a_limit() -> None:
    """Each rule costs less than the limit for one rule, but the sum is too high."""
    dear = ruled("self.all(a, self.all(b, a != b || a.size() > 3))", many(SHORT, 700))
    found = wrong({"type": "object", "properties": {f"p{at}": dear for at in range(30)}})
    assert len(found) == 5 and found[-1][0] == "" and "total for entire OpenAPIv3 schema" in found[-1][1]


def test_old_values_need_items_that_can_be_told_apart() -> None:
    item = {"type": "object", "required": ["name"], "properties": {"name": TEXT, "size": {"type": "integer"}}}
    grows = many(ruled("self.size >= oldSelf.size", item))
    assert "uncorrelatable portion of the schema" in wrong(grows)[0][1]
    keyed = {**grows, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    assert wrong(keyed) == []
    rules = cel.compile_rules({"type": "object", "properties": {"l": keyed}})
    old = {"l": [{"name": "a", "size": 1}, {"name": "b", "size": 5}]}
    new = {"l": [{"name": "b", "size": 4}, {"name": "c", "size": 0}]}
    assert [cause.field for cause in rules.check(new, old)] == ["l[0]"]


@pytest.mark.parametrize(
    ("schema", "field", "why"),
    [
        ({}, ".type", "must not be empty for specified object fields"),
        ({"type": "array"}, ".items", "must be specified"),
        ({"type": "object", "allOf": [{"type": "object"}]}, ".allOf[0].type", "must be empty"),
        ({"type": "string", "pattern": "a(?=b)"}, ".pattern", "must be a valid regular expression"),
        ({"type": "string", "default": 5}, ".default", "must be of type string"),
        ({"type": "object", "default": {"a": 1}}, ".default", "must not have unknown fields"),
        (ruled("self == 'a'", {"type": "string", "default": "b"}), ".default", "failed rule"),
        (many(PARENT, **{"x-kubernetes-list-type": "set"}), ".items.x-kubernetes-map-type", "must be atomic"),
    ],
)  # fmt: skip
def test_what_is_wrong_with_a_schema_is_named(schema: Object, field: str, why: str) -> None:
    assert any(place == field and why in message for place, message in wrong(schema)), wrong(schema)


def test_a_junctor_at_the_root_checks_known_fields_alone() -> None:
    field, message = wrong({"type": "object"}, anyOf=[{"properties": {"a": {}}}])[0]
    assert field == ".properties[a]" and message.endswith("because it is defined in .anyOf[0].properties[a]")


def test_int_or_string_is_written_in_two_ways() -> None:
    either = {"anyOf": [{"type": "integer"}, {"type": "string"}]}
    for schema in (either, {"allOf": [either, {"pattern": "^a"}]}, {"type": "string"}):
        assert wrong({"x-kubernetes-int-or-string": True, **schema}) == []


def test_rules_stop_at_the_budget_of_an_object(monkeypatch: pytest.MonkeyPatch) -> None:
    """Three rules, each with half the cost that one rule may have. The budget is a tenth of the real one."""
    monkeypatch.setattr(cel, "BUDGET", cel.BUDGET // 10)
    slow = ruled("self.all(a, self.all(b, a + b >= 0))", many({"type": "integer"}))
    schema = {"type": "object", "properties": {f"p{at}": slow for at in range(3)}}
    found = list(cel.compile_rules(schema).check({f"p{at}": list(range(240)) for at in range(3)}))
    assert len(found) == 1 and "running out of cost budget" in found[0].message


def test_a_stored_rule_that_does_not_compile_reports_its_error() -> None:
    """Older servers accepted `cel.bind` and did not check types."""
    rule = "cel.bind(x, self.name, x == 'a' && self.more != 'b')"
    schema = ruled(rule, {"type": "object", "properties": {"name": TEXT}})
    assert wrong(schema)
    rules = cel.compile_rules(schema)
    (cause,) = rules.check({"name": "a", "more": "c"})
    assert "rule compile error" in cause.message and "undeclared reference to 'cel'" in cause.message


def test_items_of_sets_and_maps_are_unique() -> None:
    keyed = many({"type": "object"}, **{"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]})
    found = embedded.repeated([{"k": 1}, {"k": 1, "v": 2}, {"k": 1}, {"k": 2}], keyed, "l")
    assert [(cause.field, cause.message) for cause in found] == [("l[1]", 'Duplicate value: {"k":1}')]
    whole = many(TEXT, **{"x-kubernetes-list-type": "set"})
    assert [cause.field for cause in embedded.repeated(["a", "b", "a"], whole, "l")] == ["l[2]"]


@pytest.mark.parametrize(
    ("version", "messages"),
    [
        ("1.34", ['Invalid value: "object": no', 'Invalid value: "integer": no']),
        ("1.35", ["Invalid value: no", "Invalid value: 5: no"]),
    ],
)
def test_a_failed_rule_has_the_message_of_the_emulated_version(version: str, messages: list[str]) -> None:
    size = ruled("false", {"type": "integer"}, message="no")
    rules = cel.compile_rules(ruled("false", {"type": "object", "properties": {"size": size}}, message="no"))
    with features.configured([], [version]):
        assert [cause.message for cause in rules.check({"size": 5})] == messages


def test_rules_for_the_items_of_an_object_have_no_type() -> None:
    """A stored object still has a list there, if its CRD once said `array`."""
    schema = {"type": "object", "items": ruled("self > 0", {"type": "integer"})}
    rules = cel.compile_rules({"type": "object", "properties": {"sizes": schema}})
    assert not list(rules.check({"sizes": {}}))
    [cause] = rules.check({"sizes": [1]}, {"sizes": [1]})
    assert cause.field == "sizes[0]"
    assert "rule compiler initialization error" in cause.message


@pytest.mark.parametrize("written", [[1.5, 2.5], [1.5, 2]])
def test_a_set_of_numbers_finds_its_items_however_they_were_written(written: list[float]) -> None:
    convert = celvalues.converter(many({"type": "number"}, **{"x-kubernetes-list-type": "set"}))
    assert convert is not None
    assert values.equal(convert(written), convert(written[::-1]))
