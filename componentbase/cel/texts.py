"""String functions (cel-go's strings extension, version 2) and regular expression searches. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from apimachinery.gotext import number_text
from componentbase.cel import regex, types, values
from componentbase.cel.functions import Failed, Overload
from componentbase.cel.operators import kind_of, step
from componentbase.cel.standard import pattern_cost, to_text
from componentbase.cel.types import DYN, INT, STRING
from componentbase.cel.values import Duration, Timestamp

_LOWER = str.maketrans("ABCDEFGHIJKLMNOPQRSTUVWXYZ", "abcdefghijklmnopqrstuvwxyz")
_UPPER = str.maketrans("abcdefghijklmnopqrstuvwxyz", "ABCDEFGHIJKLMNOPQRSTUVWXYZ")
# White space as defined by Unicode. Python's `strip` also removes some control characters.
_SPACE = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
MANY = types.list_of(STRING)


def _outside(at: int) -> Any:
    raise Failed(f"index out of range: {at}")


def _char_at(text: str, at: int) -> str:
    if at < 0 or at > len(text):
        return str(_outside(at))
    return text[at : at + 1]


def _index_of(text: str, part: str, start: int = 0) -> int:
    if start < 0:
        return int(_outside(start))
    return text.find(part, start) if part else min(start, len(text))


def _last_index_of(text: str, part: str, last: int | None = None) -> int:
    if last is None:
        return text.rfind(part)
    if last < 0:
        return int(_outside(last))
    return -1 if part and last >= len(text) else text.rfind(part, 0, last + len(part))


def _substring(text: str, start: int, end: int | None = None) -> str:
    if end is None:
        return text[start:] if 0 <= start <= len(text) else str(_outside(start))
    if start > end:
        raise Failed(f"invalid substring range. start: {start}, end: {end}")
    if start < 0 or start > len(text):
        return str(_outside(start))
    return text[start:end] if end <= len(text) else str(_outside(end))


def _split(text: str, separator: str, most: int = -1) -> list[str]:
    if most == 0:
        return []
    if not separator:
        parts = list(text)
        return parts if most < 0 or len(parts) <= most else [*parts[: most - 1], "".join(parts[most - 1 :])]
    return text.split(separator, most - 1 if most > 0 else -1)


_QUOTED = {
    "\a": r"\a",
    "\b": r"\b",
    "\f": r"\f",
    "\n": r"\n",
    "\r": r"\r",
    "\t": r"\t",
    "\v": r"\v",
    "\\": r"\\",
    '"': r"\"",
}


def _quote(text: str) -> str:
    return f'"{"".join(_QUOTED.get(each, each) for each in text)}"'


def _joined(parts: Sequence[str], separator: str = "") -> str:
    return separator.join(parts)


# -- format -------------------------------------------------------------------------------------------------


def _plain(value: Any, *, inner: bool = False) -> str:
    """Format a value for `%s`. Strings inside lists and maps are quoted."""
    if value is None:
        return "null"
    if isinstance(value, str):
        return f'"{value}"' if inner else value
    if isinstance(value, list):
        return f"[{', '.join(_plain(item, inner=True) for item in value)}]"
    if isinstance(value, dict):
        entries = sorted((_plain(key, inner=True), _plain(item, inner=True)) for key, item in value.items())
        return f"{{{', '.join(f'{key}:{item}' for key, item in entries)}}}"
    if isinstance(value, float) and not inner:
        return number_text(value).replace("+Inf", "Infinity").replace("-Inf", "-Infinity")
    if isinstance(value, (Duration, Timestamp)):
        text = str(value)
        return f'{kind_of(value).kind}("{text}")' if inner else text
    return to_text(value)


def _whole(value: Any, clause: str) -> int:
    if isinstance(value, int) and not isinstance(value, (bool, Duration, Timestamp)):
        return int(value)
    named = {"d": "decimal", "o": "octal", "b": "binary"}.get(clause, "hex")
    raise Failed(f"{named} clause can only be used on integers, was given {kind_of(value)}")


def _base(value: Any, clause: str) -> str:
    if clause == "b" and isinstance(value, bool):
        return "1" if value else "0"
    if clause in "xX" and isinstance(value, (str, bytes)):
        found = (value.encode() if isinstance(value, str) else value).hex()
        return found.upper() if clause == "X" else found
    return format(_whole(value, clause), clause)


def _fraction(value: Any, clause: str, digits: int) -> str:
    if isinstance(value, str) and value in ("NaN", "Infinity", "-Infinity"):
        return value
    if not isinstance(value, (int, float)) or isinstance(value, (bool, Duration, Timestamp)):
        named = "fixed-point" if clause == "f" else "scientific"
        raise Failed(f"{named} clause can only be used on doubles, was given {kind_of(value)}")
    return format(float(value), f".{digits}{clause}")


def _format(text: str, given: list[Any]) -> str:
    """Format a string with `%s`, `%d`, `%f`, `%e`, `%b`, `%o`, `%x` and `%X`.

    `%.3f` sets the number of digits.
    """
    out, at, used = [], 0, 0
    while (start := text.find("%", at)) >= 0:
        out.append(text[at:start])
        end = start + 1
        if text[end : end + 1] == "%":
            out.append("%")
            at = end + 1
            continue
        digits = 6
        if text[end : end + 1] == ".":
            stop = end + 1
            while "0" <= text[stop : stop + 1] <= "9" and stop - end < 20:
                stop += 1
            digits, end = int(text[end + 1 : stop] or 0), stop
        clause = text[end : end + 1]
        if not clause or clause not in "sdfebxXo":
            raise Failed(f'could not parse formatting clause: unrecognized formatting clause "{clause}"')
        if used >= len(given) or digits > 1000:
            raise Failed(f"index {used} out of range" if digits <= 1000 else "precision is too large")
        out.append(_clause(clause, given[used], digits))
        used, at = used + 1, end + 1
    out.append(text[at:])
    return "".join(out)


def _clause(clause: str, value: Any, digits: int) -> str:
    if clause == "s":
        return _plain(value)
    if clause == "d":
        return "NaN" if value == "NaN" else str(_whole(value, clause))
    return _fraction(value, clause, digits) if clause in "fe" else _base(value, clause)


# -- searches -----------------------------------------------------------------------------------------------


def _find(text: str, pattern: str) -> str:
    found = _found(text, pattern, 1)
    return found[0] if found else ""


def _found(text: str, pattern: str, most: int = -1) -> list[str]:
    try:
        search = regex.compiled(pattern).finditer(text)
    except regex.BadPattern as error:
        raise Failed(f"Illegal regex: {error}") from None
    out: list[str] = []
    for each in search:
        if 0 <= most <= len(out):
            break
        out.append(each[0])
    return out


# -- signatures ---------------------------------------------------------------------------------------------


def once(given: tuple[Any, ...]) -> int:
    """The cost of reading the first argument."""
    return step(values.size(given[0]))


def twice(given: tuple[Any, ...]) -> int:
    """The cost of reading the first argument and writing a result of the same length."""
    return step(values.size(given[0]) * 2)


def _length(given: tuple[Any, ...]) -> int:
    return step(sum(map(len, given[0])) * 2) if all(isinstance(part, str) for part in given[0]) else 1


def overloads() -> Iterator[Overload]:
    Row = tuple[str, Callable[..., Any], tuple[types.Type, ...], types.Type, Any]
    table: tuple[Row, ...] = (
        ("charAt", _char_at, (INT,), STRING, None),
        ("indexOf", _index_of, (STRING,), INT, once),
        ("indexOf", _index_of, (STRING, INT), INT, once),
        ("lastIndexOf", _last_index_of, (STRING,), INT, once),
        ("lastIndexOf", _last_index_of, (STRING, INT), INT, once),
        ("lowerAscii", lambda text: text.translate(_LOWER), (), STRING, once),
        ("upperAscii", lambda text: text.translate(_UPPER), (), STRING, once),
        ("replace", str.replace, (STRING, STRING), STRING, twice),
        ("replace", str.replace, (STRING, STRING, INT), STRING, twice),
        ("split", _split, (STRING,), MANY, twice),
        ("split", _split, (STRING, INT), MANY, twice),
        ("substring", _substring, (INT,), STRING, once),
        ("substring", _substring, (INT, INT), STRING, once),
        ("trim", lambda text: text.strip(_SPACE), (), STRING, once),
        ("format", _format, (types.list_of(DYN),), STRING, once),
        ("find", _find, (STRING,), STRING, pattern_cost),
        ("findAll", _found, (STRING,), MANY, pattern_cost),
        ("findAll", _found, (STRING, INT), MANY, pattern_cost),
    )
    for name, run, others, result, price in table:
        yield Overload(name, (STRING, *others), result, run, member=True, price=price)
    yield Overload("strings.quote", (STRING,), STRING, _quote, price=once)
    yield Overload("join", (MANY,), STRING, _joined, member=True, price=_length)
    yield Overload("join", (MANY, STRING), STRING, _joined, member=True, price=_length)
