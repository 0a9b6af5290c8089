"""The parser returns a value or a named error for any text, in bounded time."""

from __future__ import annotations

import random

import pytest

from componentbase.cel import types
from componentbase.cel.parser import MAX_LENGTH, MAX_NESTING
from componentbase.cel.runtime import Failed, Program, Unusable, environment_of

NAMES = environment_of({"self": types.DYN, "n": types.INT, "s": types.STRING, "l": types.list_of(types.INT)})
GIVEN = {"self": {"a": [1, "b", None, {"c": 2.5}]}, "n": 3, "s": "äb", "l": [3, 1, 2]}
WORDS = (
    *("self", "n", "s", "l", "x", "a", "b", "1", "0", "2.5", "7u", "-3", "'a'", '"b"', "b'c'", "r'\\d+'"),
    *("true", "false", "null", "[", "]", "(", ")", "{", "}", ".", ",", ":", "?", "+", "-", "*", "/", "%"),
    *("!", "&&", "||", "==", "!=", "<", "<=", ">", ">=", "in", "has(", ".all(x,", ".map(x,", ".exists(i,x,"),
    *(".size()", ".?a", "[?0]", "size(", "int(", "string(", "duration(", ".matches(", ".split(", ".orValue("),
    *(
        ".format(",
        "type(",
        "dyn(",
        "optional.of(",
        "quantity(",
        "lists.range(",
        ".sort()",
        ".flatten(",
        "ip(",
    ),
    *("`a-b`", "//", "\n"),
)
SIGNS = "abs019'\"\\`()[]{}.,:?+-*/%!&|=<> \n\t\x00é𝄞_"


def outcome(text: str) -> str:
    """The value or the error. Unexpected exceptions pass through and fail the test."""
    try:
        Program(text, NAMES).run(GIVEN, 10_000)
    except Unusable as error:
        return f"unusable: {error}"
    except Failed as error:
        return f"failed: {error}"
    return "a value"


@pytest.mark.parametrize("seed", range(8))
def test_random_texts(seed: int) -> None:
    rng = random.Random(seed)
    seen = set()
    for _ in range(400):
        parts = rng.choices(WORDS, k=rng.randint(1, 14)) if rng.random() < 0.8 else rng.choices(SIGNS, k=20)
        found = outcome(" ".join(parts) if rng.random() < 0.5 else "".join(parts))
        seen.add(found.partition(":")[0])
        assert found == "a value" or len(found) > len("failed: ")
    assert {"unusable", "a value"} <= seen


@pytest.mark.parametrize(
    "text",
    [
        "(" * 5000 + "1" + ")" * 5000,
        "[" * 5000,
        "!" * 5001 + "true",
        "-" * 5000 + "n",
        "1" + " + 1" * 5000,
        "true" + " && true" * 5000,
        "self" + ".a" * 5000,
        "self" + "[0]" * 5000,
        "true ? 1 : " * 5000 + "1",
        "'" + "a" * (MAX_LENGTH - 2) + "'",
        "a" * (MAX_LENGTH + 1),
        "l.map(x, " * 60 + "x" + ")" * 60,
    ],
    ids=lambda text: text[:6],
)
def test_long_texts(text: str) -> None:
    assert outcome(text)


def test_brackets_may_be_nested() -> None:
    depth = MAX_NESTING - 1
    assert outcome("(" * depth + "1" + ")" * depth) == "a value"
    assert "recursion limit exceeded" in outcome("(" * (depth + 1) + "1" + ")" * (depth + 1))
