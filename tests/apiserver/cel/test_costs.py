"""Costs of expressions, worked out from the formulas of cel-go and of Kubernetes' cel/library/cost.go.

A variable or a plain call costs 1, a new list 10 and a new map 30. Reading a string costs a tenth of its
length, rounded up. `.trim()` after an expression shows the estimated length of its result in that way.
"""

from __future__ import annotations

import pytest

from componentbase.cel import types
from componentbase.cel.costs import UNBOUNDED, worst_cost
from componentbase.cel.runtime import Program, environment_of

VARIABLES = {
    "text": types.STRING,
    "endless": types.STRING,
    "data": types.BYTES,
    "flag": types.BOOL,
    "words": types.list_of(types.STRING),
    "numbers": types.list_of(types.INT),
    "empty": types.list_of(types.STRING),
    "labels": types.map_of(types.STRING, types.STRING),
}
LIMITS: dict[tuple[str, ...], int] = {
    ("text",): 100,
    ("data",): 200,
    ("words",): 5,
    ("words", "@items"): 40,
    ("numbers",): 7,
    ("empty",): 0,
    ("labels",): 3,
    ("labels", "@keys"): 20,
    ("labels", "@values"): 80,
}


@pytest.mark.parametrize(
    ("text", "cost"),
    [
        ("1", 0),
        ("[text, text]", 10 + 2),
        ("{text: text}", 30 + 2),
        ("labels.a", 1 + 1),
        ("has(labels.a)", 1),
        ("flag && flag || flag", 3),
        ("flag == flag", 2 + 1),
        ("flag ? text.trim() : text", 1 + 11),
        ("flag ? text : text.trim()", 1 + 11),
        ("(flag ? 'a' : text).trim()", 2 + 10),
        ("text == ''", 1),
        ("text == '0123456789'", 1 + 1),
        ("text != '0123456789a'", 1 + 2),
        ("text < endless", 2 + 10),
        ("text + 'a'", 1 + 11),
        ("1 in numbers + numbers", 2 + 1 + 14),
        ("'a' in labels", 1 + 1),
        ("words[0].trim()", 2 + 4),
        ("labels['a'].trim()", 2 + 8),
        ("['a', text, 'b'][0].trim()", 11 + 1 + 10),
        ("{'a': text, 'b': ''}['a'].trim()", 31 + 1 + 10),
        ("(['a'] + [text])[0].trim()", 21 + 2 + 10),
        ("dyn(text).trim()", 2 + 10),
        ("text.contains(words[0])", 3 + 10 * 4),
        ("text.startsWith(words[0])", 3 + 4),
        ("text.matches('abcd')", 1 + 11 * 1),
        ("text.matches('abcde')", 1 + 11 * 2),
        ("'123456789'.matches('a')", 1),
        ("text.find('a').trim()", 1 + 11 + 10),
        ("text.indexOf('a')", 1 + 10),
        ("numbers.sum()", 1 + 7),
        ("words.isSorted()", 1 + 5 * (1 + 4)),
        ("words.join()", 1 + 5 * 4),
        ("words.join(text)", 2 + 5 * 4 + 4 * 10),
        ("empty.join(text)", 2),
        ("'a' in text.split(',')", 1 + 20 + 100),
        ("'a' in text.split(',', 3)", 1 + 20 + 3),
        ("text.replace('ab', 'c').trim()", 1 + 20 + 10),
        ("text.replace('abc', 'def').trim()", 1 + 20 + 10),
        ("text.replace('ab', 'cdef').trim()", 1 + 20 + 20),
        ("text.replace('', '0123456789').trim()", 1 + 20 + 101 + 10),
        ("text.replace(text, '0123456789').trim()", 2 + 20 + 101 + 10),
        ("strings.quote(text).trim()", 1 + 10 + 21),
        ("string(bytes(text))", 1 + 10 + 40),
        ("string(data).trim()", 1 + 20 + 20),
        ("format.dns1123Label().validate(text)", 2 + 10 * 128 // 4),
        ("isIP(text) && isCIDR(text) && isQuantity(text) && isSemver(text)", 4 * (1 + 10)),
        ("ip(text).family()", 1 + 10 + 1),
        ("sign(quantity(text)) + semver(text).major()", 2 * (1 + 10 + 1) + 1),
        ("ip.isCanonical(text)", 1 + 20),
        ("cidr(text).ip()", 1 + 10 + 1),
        ("cidr('::/0').containsIP(ip('::1'))", 2 + 4),
        ("cidr('::/0').containsIP(text)", 2 + 4 + 10),
        ("cidr('::/0').containsCIDR(cidr('::/1'))", 2 + 7),
        ("cidr('::/0').containsCIDR(text)", 2 + 7 + 10),
        ("sets.contains(numbers, [1, 2])", 11 + 1 + 7 * 2),
        ("sets.equivalent(numbers, [1, 2])", 11 + 1 + 2 * 7 * 2),
        ("numbers.reverse()", 1 + 11 + 7),
        ("numbers.slice(0, 2)", 1 + 11 + 2),
        ("numbers.slice(2, size(numbers))", 3 + 11 + 5),
        ("numbers.slice(size(text), 4)", 3 + 11 + 4),
        ("lists.range(0)", 11),
        ("lists.range(size(text))", UNBOUNDED),
        ("numbers.sort()", 1 + 11 + 2 * 7 * 7),
        # `all` costs 3 for each item besides its predicate, and 1 for its result.
        ("numbers.all(x, true)", 2 + 7 * 3),
        ("words.all(x, x == text)", 2 + 5 * (3 + 2 + 4)),
        ("labels.all(key, key == text)", 2 + 3 * (3 + 2 + 2)),
        ("labels.all(key, value, value == text)", 2 + 3 * (3 + 2 + 8)),
        ("['a', text].all(x, x == endless)", 12 + 2 * (3 + 2 + 10)),
        ("{text: 1, 'a': 2}.all(x, x == endless)", 32 + 2 * (3 + 2 + 10)),
        ("endless.contains(endless)", UNBOUNDED),
    ],
)
def test_the_worst_case(text: str, cost: int) -> None:
    assert worst_cost(Program(text, environment_of(VARIABLES)).tree, LIMITS.get) == cost


@pytest.mark.parametrize(
    ("text", "cost"),
    [
        ("text.trim()", 1 + 5),
        ("text.split(',')", 1 + 10),
        ("bytes(text)", 1 + 5),
        ("string(text)", 1 + 1),
        ("text.contains('0123456789a')", 1 + 5 * 2),
        ("text.matches('abcde')", 1 + 6 * 2),
        ("words.join()", 1 + 8),
        ("words.isSorted()", 1 + 2 * 2),
        ("numbers.sum()", 1 + 3),
        ("numbers.reverse()", 1 + 11 + 3),
        ("numbers.slice(1, 3)", 1 + 11 + 2),
        ("numbers.slice(1, 1)", 1 + 11),
        ("numbers.sort()", 1 + 11 + 2 * 3 * 3),
        ("sets.contains(numbers, numbers)", 2 + 1 + 9),
        ("sets.intersects(numbers, numbers)", 2 + 1 + 9),
        ("sets.equivalent(numbers, numbers)", 2 + 1 + 2 * 9),
    ],
)
def test_the_actual_cost(text: str, cost: int) -> None:
    given = {"text": "a" * 50, "words": ["a" * 20] * 2, "numbers": [1, 2, 3]}
    program = Program(text, environment_of({name: VARIABLES[name] for name in given}))
    assert program.run(given)[1] == cost
