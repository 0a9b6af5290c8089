"""Decodes request bodies. JSON and YAML (`yamldoc`) have a depth limit, and duplicate keys are reported."""

from __future__ import annotations

import contextlib
import json
import math
import re
from collections.abc import Mapping, Sequence
from operator import itemgetter
from typing import Any

import orjson

from apimachinery import yamldoc
from apimachinery.errors import StatusError, bad_request
from apimachinery.objects import MAX_DEPTH


def encode(document: Any) -> bytes:
    """The JSON bytes of a document."""
    return orjson.dumps(document)


def parse_json(body: bytes, *, find_duplicates: bool = False) -> tuple[Any, tuple[str, ...]]:
    """The document, and a text for each duplicate key if `find_duplicates` is set.

    Raises BadRequest if the body is not JSON, or if it is nested deeper than 200 levels.
    """
    try:
        document = orjson.loads(body)
    except orjson.JSONDecodeError:
        body = _with_whole_characters(body)
        try:
            document = orjson.loads(body)
        except orjson.JSONDecodeError as error:
            raise bad_request(f"couldn't get version/kind; json parse error: {_explain(error)}") from None
    if (
        len(body) <= _SMALL
        and body.count(b"{") + body.count(b"[") < MAX_DEPTH
        and _is_canonical(body, document)
    ):
        return document, ()
    keys = _count_keys(document)
    if not find_duplicates or _written_once(body, keys):
        return document, ()
    return document, _duplicates(body)


_SMALL = 64 << 10  # bytes; a larger body seldom has so few brackets that its depth needs no check


def _is_canonical(body: bytes, document: Any) -> bool:
    """True if encoding the document gives the body again, as with most programs. Then no key is duplicate."""
    return orjson.dumps(document) == body.rstrip()


_ESCAPE = re.compile(rb"\\(u[dD][89abAB]..\\u[dD][c-fC-F]..|u[dD][89a-fA-F]..|.)", re.DOTALL)


def _with_whole_characters(body: bytes) -> bytes:
    """The body with U+FFFD for invalid characters, as Go reads it: half a surrogate pair,
    or bytes that are not UTF-8.
    """

    def mend(found: re.Match[bytes]) -> bytes:
        return rb"\ufffd" if len(found[0]) == 6 else found[0]

    return _ESCAPE.sub(mend, body.decode(errors="replace").encode())


def _explain(error: orjson.JSONDecodeError) -> str:
    """The reason of a parser error. For a body that ends too soon it has Go's wording."""
    return "unexpected end of JSON input" if error.pos >= len(error.doc.rstrip()) else str(error)


_SPACED_COLON = re.compile(rb":(?<=[ \t\n\r]:)")


def _written_once(body: bytes, keys: int) -> bool:
    """True if no key can be duplicate. This avoids a second, slower parse.

    If no white space is before a colon, every written key is followed by `":`. The count of `":` is then at
    least the number of written keys, and that is at least the number of keys in the document. If both ends
    are equal, no key was written twice.
    """
    return body.count(b'":') == keys and not _SPACED_COLON.search(body)


def _count_keys(document: Any) -> int:
    """The number of keys in all objects of a document. Raises BadRequest if it is nested too deeply."""
    level, keys = [document], 0
    for _ in range(MAX_DEPTH):
        below: list[Any] = []
        for value in level:
            if isinstance(value, dict):
                keys += len(value)
                below += [child for child in value.values() if isinstance(child, (dict, list))]
            elif isinstance(value, list):
                below += [child for child in value if isinstance(child, (dict, list))]
        if not below:
            return keys
        level = below
    raise bad_request(f"the document is nested deeper than {MAX_DEPTH} levels")


class Pairs(list[tuple[str, Any]]):
    """The members of an object in their original order, with duplicates."""


def parse_pairs(body: bytes) -> Any:
    """A document that `parse_json` accepts, with `Pairs` in place of each dict.

    It may have numbers that are out of range, too. They become infinite.
    """
    return json.loads(_with_whole_characters(body), object_pairs_hook=Pairs, parse_int=_integer_or_infinite)


def _integer_or_infinite(text: str) -> float:
    return float(text) if math.isinf(float(text)) else int(text)


# A string needs no end here. Otherwise each quote in an unfinished one would start another search.
_STRING_OR_NUMBER = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|-?(?:0|[1-9]\d*+)(?:\.\d++)?(?:[eE][-+]?\d++)?')


def without_overflows(body: bytes) -> bytes:
    """The body with 0 in place of each number that no float can hold, such as 1e999."""

    def mend(found: re.Match[bytes]) -> bytes:
        overflows = not found[0].startswith(b'"') and math.isinf(float(found[0]))
        return b" 0 " if overflows else found[0]

    return _STRING_OR_NUMBER.sub(mend, body)


class Duplicate(str):
    """The text about a duplicate key, with its position in the body and the positions of all fields."""

    path: str
    position: int
    positions: Mapping[str, int]


def _duplicates(body: bytes) -> tuple[Duplicate, ...]:
    found: list[Duplicate] = []
    _walk(parse_pairs(body), "", found, {})
    return tuple(found)


def _walk(value: Any, path: str, found: list[Duplicate], positions: dict[str, int]) -> None:
    if isinstance(value, Pairs):
        seen: set[str] = set()
        for key, child in value:
            here = f"{path}.{key}" if path else key
            if key in seen:
                text = Duplicate(f'duplicate field "{here}"')
                text.path = here
                text.position, text.positions = len(positions), positions
                found.append(text)
            seen.add(key)
            positions.setdefault(here, len(positions))
            _walk(child, here, found, positions)
    elif isinstance(value, list):
        for at, child in enumerate(value):
            _walk(child, f"{path}[{at}]", found, positions)


def in_order(duplicates: Sequence[str], unknown: Mapping[str, str]) -> list[str]:
    """The texts about duplicate keys and unknown fields (by path), in the order of the body.
    Texts without a position come first. An unknown field is not reported as a duplicate too.
    """
    located = [text for text in duplicates if isinstance(text, Duplicate)]
    positions = located[0].positions if located else {}
    found = [(-1, text) for text in duplicates if not isinstance(text, Duplicate)]
    found += [(text.position, text) for text in located if text.path not in unknown]
    found += [(positions.get(path, len(positions)), text) for path, text in unknown.items()]
    return [text for _, text in sorted(found, key=itemgetter(0))]


def parse_yaml(body: bytes) -> tuple[Any, tuple[str, ...]]:
    """The first document of a YAML body, and a text for each duplicate key. Raises BadRequest."""
    return yamldoc.parse(body)


def whole_numbers(value: Any) -> Any:
    """A copy with integers for numbers like 3.0. YAML reads them so; JSON for an integer field does not."""
    if isinstance(value, dict):
        return {key: whole_numbers(item) for key, item in value.items()}
    if isinstance(value, list):
        return [whole_numbers(item) for item in value]
    return int(value) if type(value) is float and value.is_integer() and abs(value) < 2**63 else value


def parse_yaml_or_json(body: bytes, *, find_duplicates: bool) -> tuple[Any, tuple[str, ...]]:
    """Like `parse_yaml`. Most programs send JSON as YAML, and its own parser is many times faster."""
    if body.lstrip()[:1] == b"{":
        with contextlib.suppress(StatusError):  # it may still be YAML
            document, duplicates = parse_json(body, find_duplicates=find_duplicates)
            if not duplicates:  # their texts must be those of the YAML parser
                return whole_numbers(document) if _FRACTION.search(body) else document, ()
    return parse_yaml(body)


_FRACTION = re.compile(rb"[:,\[]\s*-?\d+[.eE]")  # a number with a fraction or an exponent may be here
