"""Reads records in the text format of zone files (RFC 1035, section 5). Pure.

dnslib has a reader too. But it names no line, and misreads common forms such as `(1 60 60 60 60)`, `IN 60`
and `CNAME @`.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator

import dnslib
from dnslib import QTYPE, RR

DEFAULT_TTL = 3600
TYPES = ("A", "AAAA", "CAA", "CNAME", "MX", "NS", "PTR", "SOA", "SRV", "TXT")
_LONGEST_STRING = 255  # bytes
_LONGEST_DATA = 65_535  # bytes of one record; its length field has 16 bits
_SECONDS = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}
_WORD = re.compile(r';.*|"(?:[^"\\]|\\.)*+"|(?:[^\s;()"\\]|\\.)++|\S')


class ZoneError(ValueError):
    def __init__(self, line: int, problem: object) -> None:
        super().__init__(str(problem)[:300])
        self.line = line


def parse(text: str, origin: str = ".") -> list[RR]:
    """Return the records of a text. Names without a last dot are below `origin`. Raises ZoneError."""
    reader = _Reader(origin)
    for line, words in _entries(text):
        try:
            reader.read(words)
        except (ValueError, dnslib.DNSError) as error:
            raise ZoneError(line, error) from None
    return reader.records


def _entries(text: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the words of each entry, with its first line. An indented one begins with the word ""."""
    words: list[str] = []
    first = depth = 0
    for number, line in enumerate(text.split("\n"), 1):
        if depth == 0:
            first, words = number, [""] if line[:1].isspace() else []
        for word in _WORD.findall(line):
            if word in ('"', "\\") or (word == ")" and depth == 0):
                raise ZoneError(number, f"unexpected {word}")
            if word in ("(", ")"):
                depth += 1 if word == "(" else -1
            elif not word.startswith(";"):
                words.append(word)
        if depth == 0 and any(words):
            yield first, words
    if depth:
        raise ZoneError(first, "this parenthesis is not closed")


class _Reader:
    """Keeps what an entry inherits from earlier ones. Its methods raise ValueError."""

    def __init__(self, origin: str) -> None:
        self.records: list[RR] = []
        self._origin = origin
        self._owner = ""
        self._default_ttl: int | None = None  # of $TTL
        self._last_ttl = DEFAULT_TTL

    def read(self, words: list[str]) -> None:
        first, *rest = words
        match first.upper(), rest:
            case "$ORIGIN", [name]:
                self._origin = self._name(name)
            case "$TTL", [duration]:
                self._default_ttl = _seconds(duration)
            case _ if first.startswith("$"):
                raise ValueError(f"'{' '.join(words)}' is not supported by clusterdns")
            case _:
                self._owner = self._name(first) if first else self._owner
                self.records.append(self._record(rest))

    def _record(self, words: list[str]) -> RR:
        if not self._owner:
            raise ValueError("the first record has no name, since its line is indented")
        ttl = self._last_ttl if self._default_ttl is None else self._default_ttl
        for position, word in enumerate(words):
            kind = word.upper()
            if kind in TYPES:
                return RR(
                    self._owner, getattr(QTYPE, kind), ttl=ttl, rdata=self._data(kind, words[position + 1 :])
                )
            if word[0].isdigit():
                ttl = self._last_ttl = _seconds(word)
            elif kind != "IN":
                raise ValueError(
                    f"{word!r} is none of the types that clusterdns supports: {', '.join(TYPES)}"
                )
        raise ValueError("the record has no type")

    def _data(self, kind: str, words: list[str]) -> object:
        match kind, words:
            case "A", [address]:
                return dnslib.A(tuple(ipaddress.IPv4Address(address).packed))
            case "AAAA", [address]:
                return dnslib.AAAA(tuple(ipaddress.IPv6Address(address).packed))
            case (("CNAME" | "NS" | "PTR"), [target]):
                return getattr(dnslib, kind)(self._name(target))
            case "MX", [preference, target]:
                return dnslib.MX(self._name(target), int(preference))
            case "SRV", [priority, weight, port, target]:
                return dnslib.SRV(int(priority), int(weight), int(port), self._name(target))
            case "SOA", [primary, mailbox, serial, *times] if len(times) == 4:
                return dnslib.SOA(
                    self._name(primary), self._name(mailbox), (int(serial), *map(_seconds, times))
                )
            case "TXT", [_, *_]:
                pieces = [piece for word in words for piece in _pieces(_unquoted(word))]
                _check_size(kind, sum(1 + len(piece) for piece in pieces))
                return dnslib.TXT(pieces)
            case "CAA", [flags, tag, value]:
                data = bytes([int(flags), len(tag)]) + tag.encode("ascii") + _unquoted(value)
                _check_size(kind, len(data))
                return dnslib.RD(data)
        raise ValueError(f"bad {kind} record: '{' '.join(words)}'")

    def _name(self, word: str) -> str:
        if word == "@":
            return self._origin
        name = word if word.endswith(".") else f"{word}.{self._origin.lstrip('.')}"
        if len(name) > 254 or not re.fullmatch(r"\.|(?:[\w*/@+-]{1,63}\.)+", name, re.ASCII):
            raise ValueError(f"{word!r} is not a valid domain name")
        return name.lower()


def _check_size(kind: str, size: int) -> None:
    if size > _LONGEST_DATA:
        raise ValueError(f"this {kind} record has {size} bytes of data, and the limit is {_LONGEST_DATA}")


def _seconds(word: str) -> int:
    """Read a duration such as `300` or `1h30m`."""
    if re.fullmatch(r"(?:[0-9]{1,10}[smhdw]){0,5}[0-9]{0,10}", word.lower()):
        parts = re.findall(r"([0-9]+)([a-z]?)", word.lower())
        seconds = sum(int(number) * _SECONDS[unit] for number, unit in parts)
        if seconds < 2**32:
            return seconds
    raise ValueError(f"{word!r} is not a TTL")


def _unquoted(word: str) -> bytes:
    """A backslash is followed by one character, or by the three decimal digits of a byte."""
    text = word[1:-1] if word.startswith('"') else word
    return re.sub(rb"\\(?:([0-9]{3})|(.))", lambda found: found[2] or bytes([int(found[1])]), text.encode())


def _pieces(text: bytes) -> list[bytes]:
    return [text[start : start + _LONGEST_STRING] for start in range(0, len(text) or 1, _LONGEST_STRING)]
