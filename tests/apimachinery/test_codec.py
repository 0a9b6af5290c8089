"""Request bodies in JSON and YAML: accepted and refused forms."""

from __future__ import annotations

import itertools
import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apimachinery import codec, yamldoc, yamlvalues
from apimachinery.errors import StatusError


def test_json_and_its_duplicates() -> None:
    body = b'{"a":{"b":1,"b":2},"c":[{"d":1,"d":2}],"a":{}}'
    assert codec.parse_json(body) == ({"a": {}, "c": [{"d": 2}]}, ())
    assert codec.parse_json(body, find_duplicates=True)[1] == tuple(
        f'duplicate field "{path}"' for path in ("a.b", "c[0].d", "a")
    )


def test_faults_in_the_order_of_the_body() -> None:
    body = b'{"x":1,"a":1,"y":{"z":1},"a":2,"b":[{"c":1,"c":2,"w":1}]}'
    duplicates = codec.parse_json(body, find_duplicates=True)[1]
    unknown = {path: path for path in ("x", "y", "b[0].w")}
    assert codec.in_order(duplicates, unknown) == [
        "x",
        "y",
        'duplicate field "a"',
        'duplicate field "b[0].c"',
        "b[0].w",
    ]
    assert codec.in_order(("line 2",), unknown) == ["line 2", *unknown]


KEYS = st.sampled_from(["a", "b", "a\\u0062", '\\":', ":", ""])
SPACE = st.sampled_from(["", "", "", " ", "\n\t", "\r"])
TEXTS = st.sampled_from(["1", "null", '"x"', '"\\":"', '"b\\" : 2"', "[]", "{}"])


@st.composite
def written(draw: st.DrawFn, depth: int = 3) -> str:
    """JSON text with repeated keys and white space in any place."""
    if not depth or draw(st.booleans()):
        return draw(TEXTS)
    inner = draw(st.lists(written(depth=depth - 1), max_size=3))
    if draw(st.booleans()):
        return "[" + ",".join(inner) + "]"
    pairs = [f'{draw(SPACE)}"{draw(KEYS)}"{draw(SPACE)}:{draw(SPACE)}{value}' for value in inner]
    return "{" + ",".join(pairs) + "}"


@pytest.mark.medium
@given(written())
@settings(max_examples=500)
def test_every_key_given_twice_is_found_however_it_is_written(text: str) -> None:
    found: list[str] = []

    def look(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        names = [name for name, _ in pairs]
        found.extend(name for at, name in enumerate(names) if name in names[:at])
        return dict(pairs)

    assert codec.parse_json(text.encode())[0] == json.loads(text, object_pairs_hook=look)
    duplicates = codec.parse_json(text.encode(), find_duplicates=True)[1]
    assert len(duplicates) == len(found)


@pytest.mark.parametrize("body", [b"", b"{", b"{'a':1}", b"\xff", b'{"a":NaN}', b"[" * 300 + b"]" * 300])
def test_what_is_not_json(body: bytes) -> None:
    with pytest.raises(StatusError) as caught:
        codec.parse_json(body)
    assert caught.value.code == 400


def test_yaml_gives_json_types() -> None:
    body = b"a: 1\nb: [x, 2020-01-01, 1.5, null]\n1: yes\ntrue: |\n  text\nm: {<<: {x: 1}, z: 2}\n"
    expected = {
        "a": 1,
        "b": ["x", "2020-01-01", 1.5, None],
        "1": True,
        "true": "text\n",
        "m": {"x": 1, "z": 2},
    }
    assert codec.parse_yaml(body) == (expected, ())


@pytest.mark.parametrize(
    ("text", "value"),
    [
        *((word, True) for word in ("y", "Yes", "on", "TRUE", "!!bool 'yes'")),
        *((word, False) for word in ("N", "no", "Off", "false")),
        *((word, None) for word in ("", "~", "null", "Null", "!!null ''")),
        *((word, 8) for word in ("010", "0o10", "0x8", "0b1000", "+8", "8.0", "8e0", "!!int '8'")),
        ("089", 89),
        ("1_000", 1000),
        (".5", 0.5),
        ("!!float 3", 3),
        ("99999999999999999999", 100000000000000000000),  # beyond 64 bits, a float
        *((word, word) for word in ("tRue", "0x", "1e", "12:30", "2020-01-01", "=", "1.2.3", "-a")),
        ("'010'", "010"),
        ("!!str 1", "1"),
        ("!!binary aGk=", "hi"),
        ("!own x", "x"),
        ("!!python/object/apply:os.system ['true']", ["true"]),
    ],
)
def test_a_yaml_scalar_means_what_go_reads(text: str, value: Any) -> None:
    found = codec.parse_yaml(f"a: {text}\n".encode())[0]["a"]
    assert (type(found), found) == (type(value), value)


def test_only_the_first_yaml_document_counts() -> None:
    assert codec.parse_yaml(b"a: 1\n---\nb: [") == ({"a": 1}, ())
    assert codec.parse_yaml(b"# nothing\n") == (None, ())


def test_yaml_as_editors_save_it() -> None:
    for text in ("\ufeffa: \u00fc\r\nb: c\r\n", "a: \u00fc\nb: c"):
        assert codec.parse_yaml(text.encode())[0] == {"a": "\u00fc", "b": "c"}
        assert codec.parse_yaml(text.removeprefix("\ufeff").encode("utf-16"))[0] == {"a": "\u00fc", "b": "c"}


@pytest.mark.medium
@given(
    st.recursive(
        st.text(max_size=5) | st.integers(-(2**63), 2**63) | st.sampled_from(["y", "1e3", "010", "~", "0o7"]),
        lambda inner: st.lists(inner, max_size=4),
        max_leaves=20,
    )
)
@settings(max_examples=200)
def test_what_is_written_as_yaml_is_read_as_it_was(value: Any) -> None:
    assert codec.parse_yaml(yamldoc.write({"a": value, "b": value})) == ({"a": value, "b": value}, ())


def test_half_a_character_in_json_is_replaced() -> None:
    assert codec.parse_json(rb'["\ud83d", "\\ud83d", "\ud83d\ude00"]')[0] == [
        "\ufffd",
        "\\ud83d",
        "\U0001f600",
    ]
    assert codec.parse_json(b'["a\xff"]')[0] == ["a\ufffd"]


def test_yaml_duplicates_are_noted() -> None:
    assert codec.parse_yaml(b"a: 1\na: 2\n") == ({"a": 2}, ('line 2: key "a" already set in map',))


@pytest.mark.parametrize("body", [rb'{"a": "\ud8e8"}', rb'{"\ude00": 1}', rb'{"a": ["\ud83d\ude00"]}'])
def test_half_a_character_is_none(body: bytes) -> None:
    """YAML has no surrogate pairs, unlike JSON. Half of a pair could not be encoded again."""
    with pytest.raises(StatusError, match="invalid Unicode character escape code"):
        codec.parse_yaml(body)
    assert codec.parse_yaml(rb'{"a": "\U0001f600"}') == ({"a": "\N{GRINNING FACE}"}, ())


def test_json_is_yaml() -> None:
    assert codec.parse_yaml(b'{"a": {"b": [1, true]}}')[0] == {"a": {"b": [1, True]}}


@pytest.mark.parametrize(
    "body",
    [
        b"a: [",
        b"a: b: c",
        b"? [a, b]\n: 1\n",
        b"a: .nan\n",
        b"a: &a [*a]\n",
        b"[" * 300 + b"]" * 300,
        b"a: \xff\xfe\n",
        b"a: !!binary a\n",
        b"a: !!int x\n",
        b"a: *b\n",
    ],
)
def test_what_is_refused_in_yaml(body: bytes) -> None:
    with pytest.raises(StatusError) as caught:
        codec.parse_yaml(body)
    assert caught.value.code == 400


def test_an_alias_bomb_is_refused_after_little_work(monkeypatch: pytest.MonkeyPatch) -> None:
    copy, copies = yamlvalues._Reader._copy, itertools.count()

    def counted(reader: Any, *arguments: Any) -> Any:
        assert next(copies) < 10_000
        return copy(reader, *arguments)

    monkeypatch.setattr(yamlvalues._Reader, "_copy", counted)
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]" for n in range(1, 9)]
    with pytest.raises(StatusError, match="excessive aliasing"):
        codec.parse_yaml("\n".join(lines).encode())
