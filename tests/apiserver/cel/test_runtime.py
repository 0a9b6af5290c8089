"""CEL expressions with Kubernetes' libraries: their values and their error messages."""

from __future__ import annotations

from typing import Any

import pytest

from componentbase.cel import libraries, types
from componentbase.cel.runtime import Failed, Overspent, Program, Unusable, environment_of


def value(text: str, **given: Any) -> Any:
    names = dict.fromkeys(given, types.DYN)
    if "authorizer" in given:
        names["authorizer"] = libraries.AUTHORIZERS
    return Program(text, environment_of(names)).run(given)[0]


# Each is true.
HOLDS = """
1 < 2 && 1 < 1.5 && 1u < 2 && !(2.0 < 1)
7 / 2 == 3 && -7 / 2 == -3 && -7 % 3 == -1 && 7.0 / 2.0 == 3.5
'a' + 'b' == 'ab' && [1] + [2] == [1, 2] && b'a' + b'b' == b'ab'
true || (1 / 0 == 1) && false || true
(1 / 0 == 1) || true
1 in [1, 2] && 'a' in {'a': 1} && !(3 in [1, 2])
[1, 2, 3].all(x, x > 0) && [1, 2].exists(x, x == 2) && [1, 2].exists_one(x, x > 1)
[1, 2, 3].filter(x, x > 1).map(x, x * 2) == [4, 6]
[3, 4].all(i, v, v == i + 3) && {'a': 1}.exists(k, v, k == 'a' && v == 1)
[1, 2].transformList(i, v, i + v) == [1, 3]
{'a': 1}.transformMap(k, v, v + 1) == {'a': 2} && {'a': 'b'}.transformMapEntry(k, v, {v: k}) == {'b': 'a'}
optional.of(1).orValue(2) == 1 && optional.none().orValue(2) == 2 && {'a': 1}.?b.orValue(3) == 3
{'a': 1}[?'a'].optMap(x, x + 1).value() == 2 && !{'a': 1}[?'b'].hasValue()
[1, 2].first().value() == 1 && [1, 2].last().value() == 2 && ![].first().hasValue()
optional.unwrap([optional.of(1), optional.none()]) == [1] && [optional.of(2)].unwrapOpt() == [2]
has({'a': 1}.a) && !has({'a': 1}.b)
size('öl') == 2 && size(bytes('öl')) == 3 && 'öl'.size() == 2
'a,b'.split(',') == ['a', 'b'] && 'a,b,c'.split(',', 2) == ['a', 'b,c'] && ['a', 'b'].join('-') == 'a-b'
'Abc'.lowerAscii() == 'abc' && ' a '.trim() == 'a' && 'abc'.substring(1, 2) == 'b' && 'abc'.charAt(1) == 'b'
'abab'.replace('a', 'c', 1) == 'cbab' && 'abab'.indexOf('b', 2) == 3 && 'abab'.lastIndexOf('a') == 2
'ab'.indexOf('b', 3) == -1 && 'ab'.indexOf('', 3) == 2 && 'ab'.lastIndexOf('b', 2) == -1
'%s is %d, %.2f, %x'.format(['a', 5, 1.234, 255]) == 'a is 5, 1.23, ff'
'a12b3'.find('[0-9]+') == '12' && 'a12b3'.findAll('[0-9]+') == ['12', '3']
'a12b3'.findAll('[0-9]+', 1) == ['12'] && 'aaa'.matches('^a+$') && !'ab'.matches('^a+$')
quantity('1Gi').isGreaterThan(quantity('1023Mi')) && quantity('500m').isLessThan(quantity('1'))
quantity('1').add(quantity('500m')).compareTo(quantity('1500m')) == 0 && quantity('1').add(2) == quantity('3')
sign(quantity('3').sub(quantity('4'))) == -1 && quantity('2k').asInteger() == 2000
isQuantity('1Mi') && !isQuantity('x')
[1, 2, 2].isSorted() && [1, 2].sum() == 3 && [3, 1].min() == 1 && [3, 1].max() == 3 && [1, 2].indexOf(2) == 1
[3, 1, 2].sort() == [1, 2, 3] && [1, 1, 2].distinct() == [1, 2] && [[1], [2]].flatten() == [1, 2]
[1, 2, 3].slice(1, 2) == [2] && [1, 2].reverse() == [2, 1] && lists.range(3) == [0, 1, 2]
sets.contains([1, 2], [2]) && sets.equivalent([1, 1], [1]) && !sets.intersects([1], [2])
isURL('https://a.b/c') && url('https://a.b:8/c?d=e').getPort() == '8' && !isURL('a')
url('https://a.b:8/c?d=e').getQuery() == {'d': ['e']} && url('https://[::1]/').getHostname() == '::1'
isIP('::1') && ip('127.0.0.1').isLoopback() && ip('10.0.0.1').family() == 4 && !isIP('10.0.0.256')
cidr('10.0.0.0/8').containsIP('10.1.2.3') && cidr('10.0.0.0/8').containsCIDR('10.1.0.0/16')
cidr('10.0.0.1/8').masked() == cidr('10.0.0.0/8') && isCIDR('::/0') && !isCIDR('10.0.0.0')
semver('1.2.3').isLessThan(semver('1.10.0')) && semver('1.0.0-a') != semver('1.0.0') && isSemver('v1.0', true)
!format.dns1123Label().validate('a-b').hasValue() && format.dns1123Label().validate('A').hasValue()
timestamp('2020-01-02T03:04:05Z').getMonth() == 0 && timestamp('2020-01-02T03:04:05Z').getHours('+02:00') == 5
duration('90m') == duration('1h30m') && duration('1h').getMinutes() == 60
'ab'.substring(0) == 'ab' && 'ab'.substring(2) == '' && 'ab'.substring(0, 2) == 'ab'
'ab'.substring(2, 2) == '' && 'ab'.charAt(0) == 'a' && 'ab'.charAt(2) == ''
'aba'.indexOf('a') == 0 && 'aba'.indexOf('a', 0) == 0 && 'aba'.indexOf('c') == -1 && 'a'.indexOf('', 1) == 1
'abab'.lastIndexOf('ab', 0) == 0 && 'abab'.lastIndexOf('ab', 1) == 0 && 'abab'.lastIndexOf('ab', 2) == 2
'a,b'.split(',', 0) == [] && 'a,b'.split(',', 1) == ['a,b'] && 'a,,'.split(',', -1) == ['a', '', '']
'abc'.split('') == ['a', 'b', 'c'] && 'abc'.split('', 2) == ['a', 'bc'] && 'ab'.split('', 3) == ['a', 'b']
'Öl'.lowerAscii() == 'Öl' && 'öl'.upperAscii() == 'öL' && strings.quote('a') == '"a"'
'%%%d%% of %s%%'.format([5, 'a']) == '%5% of a%' && '%s %s'.format([null, true]) == 'null true'
'%f %.0f %.9f %.10f'.format([0.5, 2.25, 0.5, 0.5]) == '0.500000 2 0.500000000 0.5000000000'
'%b %b %b %o'.format([5, true, false, 8]) == '101 1 0 10'
'%X %x %X'.format([255, 'z', b'z']) == 'FF 7a 7A' && '%s %s'.format([1.5, duration('1m')]) == '1.5 60s'
'%s %s'.format([['a', 'b'], {'b': 'c', 'a': 'd'}]) == '["a", "b"] {"a":"d", "b":"c"}'
'%s'.format([[duration('1m')]]) == '[duration("60s")]'
'a'.find('[0-9]') == '' && '12'.findAll('[0-9]', 0) == [] && '12'.findAll('[0-9]', -1) == ['1', '2']
'abc'.contains('b') && !'b'.contains('abc') && 'ab'.startsWith('a') && !'ab'.endsWith('a')
[1, 2].slice(0, 0) == [] && [1, 2].slice(0, 2) == [1, 2] && [1, 2].slice(2, 2) == [] && lists.range(0) == []
[[[1]]].flatten() == [[1]] && [[[1]]].flatten(2) == [1] && [[1]].flatten(0) == [[1]] && [1].flatten(3) == [1]
[1, 1].indexOf(1) == 0 && [1, 1].lastIndexOf(1) == 1 && [1, 2].lastIndexOf(1) == 0
[1].indexOf(2) == -1 && [1].lastIndexOf(2) == -1 && ![2, 1].isSorted() && [1, 3, 2].max() == 3
['bb', 'c', 'a'].sortBy(x, x)[0] == 'a' && [1, 2].sortBy(x, -x) == [2, 1] && [2, 1, 2].distinct() == [2, 1]
sets.contains([1], [1]) && !sets.contains([1], [1, 2]) && !sets.equivalent([1, 2], [1])
int('+5') == 5 && int('-5') == -5 && int(-1.9) == -1 && int(9e18) == 9000000000000000000
uint('0') == 0u && uint(0.0) == 0u && uint(1e19) == 10000000000000000000u && double(2) == 2.0
bool('t') && !bool('0') && bool(true) && string(false) == 'false' && string(b'a') == 'a'
int(timestamp('1970-01-01T00:01:00Z')) == 60 && timestamp(timestamp(60)) == timestamp('1970-01-01T00:01:00Z')
timestamp('1970-01-01T11:35:00+11:35') == timestamp(0)
timestamp('1969-12-31T22:30:00-01:30') == timestamp(0)
timestamp(0).getMinutes('+05:45') == 45 && timestamp(0).getMinutes('-05:45') == 15
timestamp(0).getDayOfYear() == 0 && timestamp(0).getDayOfMonth() == 0 && timestamp(0).getDate() == 1
timestamp('2023-01-01T00:00:00Z').getDayOfWeek() == 0 && timestamp(0).getDayOfWeek() == 4
timestamp('2023-01-01T00:00:00.25Z').getMilliseconds() == 250 && duration('-90m').getHours() == -1
duration('0') == duration('0s') && duration('+.5s') == duration('500ms')
string(duration('-1.5s')) == '-1.5s'
dyn(1) == 1.0 && dyn(1u) == 1 && dyn(true) != 1 && dyn(1) != true && dyn(duration('1ns')) != 1
[1] != [1, 2] && {'a': 1} != {'a': 1, 'b': 2} && {'a': 1} != {'b': 1} && dyn([]) != {} && dyn({}) != []
optional.of(1) == optional.of(1) && optional.of(1) != optional.of(2) && optional.none() != optional.of(1)
optional.ofNonZeroValue('') == optional.none() && optional.ofNonZeroValue('a') == optional.of('a')
optional.of(1).or(optional.of(2)).value() == 1 && optional.none().or(optional.of(2)).value() == 2
type(1) == int && type('a') == string && string(1.0) == '1' && int('5') == 5 && double('1.5') == 1.5
"""


@pytest.mark.parametrize("text", HOLDS.strip().splitlines())
def test_libraries(text: str) -> None:
    assert value(text) is True


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("c == 1", "1:1: undeclared reference to 'c' (in container '')"),
        ("1 == 'a'", "1:3: found no matching overload for '_==_' applied to '(int, string)'"),
        ("1 +", "1:4: Syntax error: mismatched input '<EOF>'"),
        ("'a", "token recognition error at: ''a'"),
        ("has(1)", "invalid argument to has() macro"),
        ("'a'.matches('(')", "invalid matches argument"),
        ("duration('x') == duration('1s')", "invalid duration argument"),
        ("[1, 'a'] == []", "expected type 'int' but found 'string'"),
        ("math.abs(1) == 1", "undeclared reference to 'math'"),
        ("9223372036854775808 == 1", "invalid int literal"),
    ],
)
def test_what_does_not_compile(text: str, why: str) -> None:
    with pytest.raises(Unusable) as raised:
        value(text)
    assert str(raised.value).startswith("compilation failed: ERROR: <input>:") and why in str(raised.value)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("a.b == 1", "no such key: b"),
        ("[1][a.size() + 5] == 1", "index out of bounds: 5"),
        ("9223372036854775807 + 1 == 0", "integer overflow"),
        ("1 / a.size() == 1", "division by zero"),
        ("uint('+1')", "type conversion error"),
        ("uint('1_0')", "type conversion error"),
        ("uint('٣')", "type conversion error"),
        ("int('1_0')", "type conversion error"),
        ("int('٣')", "type conversion error"),
        ("int(' 1')", "type conversion error"),
        ("int('1\\n')", "type conversion error"),
        ("double('1 ')", "type conversion error"),
        ("double('٣')", "type conversion error"),
        ("bool('yes')", "type conversion error"),
        ("int(9223372036854775808.0)", "overflow"),
        ("int(-9223372036854775808.0)", "overflow"),
        ("uint(18446744073709551616.0)", "overflow"),
        ("uint(-0.5)", "overflow"),
        ("timestamp('9999-12-31T23:59:59Z') + duration('1s')", "overflow"),
        ("'ab'.charAt(-1)", "index out of range: -1"),
        ("'ab'.charAt(3)", "index out of range: 3"),
        ("'ab'.indexOf('a', -1)", "index out of range: -1"),
        ("'ab'.lastIndexOf('a', -1)", "index out of range: -1"),
        ("'ab'.substring(-1)", "index out of range: -1"),
        ("'ab'.substring(3)", "index out of range: 3"),
        ("'ab'.substring(-1, 1)", "index out of range: -1"),
        ("'ab'.substring(0, 3)", "index out of range: 3"),
        ("'ab'.substring(3, 4)", "index out of range: 3"),
        ("'ab'.substring(2, 1)", "invalid substring range"),
        ("string('%s %s').format([1])", "index 1 out of range"),
        ("string('%q').format([1])", "unrecognized formatting clause"),
        ("string('%d').format([true])", "decimal clause can only be used on integers"),
        ("string('%o').format(['a'])", "octal clause can only be used on integers"),
        ("string('%f').format([true])", "fixed-point clause can only be used on doubles"),
        ("[1].slice(-1, 0)", "negative indexes"),
        ("[1].slice(0, -1)", "negative indexes"),
        ("[1].slice(1, 0)", "start index must be less than or equal to end index"),
        ("[1].slice(0, 2)", "list is length 1"),
        ("[[1]].flatten(-1)", "level must be non-negative"),
        ("lists.range(0).min()", "min called on empty list"),
        ("optional.none().value()", "dereference"),
        ("a > 1", "no such overload"),
        ("int('x') == 1", "type conversion error from 'string' to 'int'"),
    ],
)
def test_what_fails(text: str, why: str) -> None:
    with pytest.raises(Failed, match=why):
        value(text, a={})


def test_an_expression_is_stopped_at_its_limit() -> None:
    """The limit also holds within a single step."""
    many = list(range(2000))
    with pytest.raises(Overspent, match="actual cost limit exceeded"):
        value("a.all(x, a.all(y, x + y >= 0))", a=many)
    with pytest.raises(Overspent):
        value("lists.range(9999999).size() > 0")


def test_the_authorizer_gets_the_attributes_of_the_expression() -> None:
    calls: list[Any] = []

    def decide(attributes: Any) -> tuple[bool, str]:
        calls.append(dict(attributes))
        return attributes["verb"] == "get", "because"

    text = "authorizer.group('apps').resource('deployments').namespace('n').name('x').check('get').allowed()"
    with libraries.deciding(decide):
        assert value(text, authorizer=libraries.AUTHORIZER) is True
        other = "authorizer.serviceAccount('n', 's').path('/healthz').check('post').allowed()"
        assert value(other, authorizer=libraries.AUTHORIZER) is False
        why = value("authorizer.path('/x').check('get').reason()", authorizer=libraries.AUTHORIZER)
        assert why == "because"
    wanted = {"group": "apps", "resource": "deployments", "namespace": "n", "name": "x", "verb": "get"}
    assert wanted.items() <= calls[0].items()
    assert calls[1]["serviceAccount"] == "n:s" and calls[1]["path"] == "/healthz"
