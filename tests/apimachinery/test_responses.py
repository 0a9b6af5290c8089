"""The decoder for the responses of other programs."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.schema.responses import META, Malformed, MapOf, Pointer, decode, decode_parsed
from tests.support.damage import FAULTS, damage

SCHEMA = {
    "allowed": "boolean",
    "patch": "bytes",
    "warnings": ["string"],
    "usage": MapOf("quantity"),
    "status": Pointer(META + "Status"),
    "items": [{"size": "int32"}],
    "object": "raw",
    "time": "date-time",
}


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("null", {}),
        ('{"time": "0001-01-01T00:00:00Z"}', {}),
        ('{"allowed": false, "other": 1, "Patch": 1, "status": null}', {"allowed": False}),
        ('{"warnings": [null], "items": [null]}', {"warnings": [""], "items": [{}]}),
        ('{"usage": {"cpu": null, "memory": 1}}', {"usage": {"cpu": "0", "memory": "1"}}),
        ('{"patch": "W1\\n0="}', {"patch": "W10="}),
        ('{"warnings": ["\\ud800"]}', {"warnings": ["\ufffd"]}),
        ('{"allowed": true, "allowed": false}', {"allowed": False}),
        ('{"allowed": true, "allowed": null}', {"allowed": True}),
        ('{"status": {"code": 1}, "status": {"reason": "a"}}', {"status": {"code": 1, "reason": "a"}}),
        ('{"status": {}, "status": null, "warnings": ["a"], "warnings": null}', {}),
        ('{"object": [{"a": 1, "a": {}}]}', {"object": [{"a": {}}]}),
    ],
)
def test_accepted(body: str, expected: Any) -> None:
    assert decode(body.encode(), SCHEMA) == expected


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("", "unexpected end"),
        ("[]", "the document: must be an object"),
        ('{"allowed": "false"}', "allowed: cannot unmarshal string"),
        ('{"allowed": 1, "allowed": true}', "allowed: cannot unmarshal number"),
        ('{"warnings": "a"}', "warnings: must be a list"),
        ('{"warnings": {}, "warnings": []}', "warnings: must be a list"),
        ('{"items": [{"size": 1.0}]}', r"items\[0\].size"),
        ('{"status": {"code": 2147483648}}', "status.code"),
        ('{"usage": {"memory": "30MB"}}', "usage.memory"),
        ('{"patch": "[]"}', "illegal base64"),
        ("[" * 300 + "]" * 300, "nested deeper"),
    ],
)
def test_refused(body: str, message: str) -> None:
    with pytest.raises(Malformed, match=message):
        decode(body.encode(), SCHEMA)


def test_case_is_ignored_on_request() -> None:
    assert decode(b'{"ITEMS": [{"Size": 1}]}', SCHEMA, ignore_case=True) == {"items": [{"size": 1}]}


def test_a_damaged_response_is_refused_or_fits_the_schema() -> None:
    valid = {"allowed": True, "usage": {"cpu": "1"}, "status": {"code": 1}, "items": [{"size": 2}]}
    responses = [damage(valid, seed) for seed in range(150)]
    assert {response.fault for response in responses} == set(FAULTS)
    for response in responses:
        try:
            decoded = decode(response.body, SCHEMA)
        except Malformed:
            assert not response.slow
        else:
            assert response.fault != "cut off"
            assert decode_parsed(decoded, SCHEMA) == decoded, response.description
