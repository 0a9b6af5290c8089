"""Reads records in the text format of zone files (RFC 1035, section 5), each as an RRset of its own. Pure.

dnspython splits the words and reads the data. Its reader for whole zones is not used, because it refuses
files that CoreDNS serves, such as those with a long TXT string or with other records beside a CNAME.
"""

from __future__ import annotations

import io
import re
from typing import Any

import dns.exception
import dns.name
import dns.rdata
import dns.rdatatype
import dns.rrset
import dns.ttl
from dns.rdataclass import IN
from dns.rdtypes.ANY.TXT import TXT
from dns.rrset import RRset
from dns.tokenizer import Token, Tokenizer

DEFAULT_TTL = 3600
TYPES = ("A", "AAAA", "CAA", "CNAME", "MX", "NS", "PTR", "SOA", "SRV", "TXT")
_LONGEST_STRING = 255  # bytes
_LONGEST_DATA = 65_535  # bytes of one record; its length field has 16 bits


class ZoneError(ValueError):
    def __init__(self, line: int, problem: object) -> None:
        super().__init__(str(problem)[:300])
        self.line = line


def parse(text: str, origin: str = ".") -> list[RRset]:
    """Return the records of a text. Names without a last dot are below `origin`. Raises ZoneError."""
    reader = _Reader(text, origin)
    while True:
        line = reader.line_number
        try:
            if not reader.read_entry():
                return reader.records
        except (ValueError, dns.exception.DNSException) as error:
            raise ZoneError(line, error) from None


class _Reader(Tokenizer):
    """Keeps what an entry inherits from earlier ones. Its methods raise ValueError or DNSException."""

    def __init__(self, text: str, origin: str) -> None:
        super().__init__(io.StringIO(text + "\n", newline=None))
        self.records: list[RRset] = []
        self._origin = dns.name.from_text(origin)
        self._owner: dns.name.Name | None = None
        self._default_ttl: int | None = None  # of $TTL
        self._last_ttl = DEFAULT_TTL

    def as_name(self, token: Token, *arguments: Any, **options: Any) -> dns.name.Name:
        """Refuse other characters than those of host names, such as a no-break space."""
        if not re.fullmatch(r"\.|(?:[\w*/@+-]{1,63}(?:\.|\Z))+", token.value, re.ASCII):
            raise ValueError(f"{token.value!r} is not a valid domain name")
        return super().as_name(token, self._origin).canonicalize()

    def read_entry(self) -> bool:
        """Read a record, a directive or an empty line. Returns False at the end of the text."""
        first = self.get(want_leading=True)
        is_indented = first.is_whitespace()
        if is_indented:
            first = self.get()
        if first.is_eol_or_eof():
            return first.is_eol()
        if is_indented:
            self.unget(first)
        elif first.value.startswith("$"):
            self._read_directive(first.value)
            return True
        else:
            self._owner = self.as_name(first)
        self.records.append(self._record())
        return True

    def _read_directive(self, name: str) -> None:
        match name.upper():
            case "$ORIGIN":
                self._origin = self.get_name()
            case "$TTL":
                self._default_ttl = _seconds(self.get_identifier())
            case _:
                raise ValueError(f"{name!r} is not supported by clusterdns")
        self.get_eol()

    def _record(self) -> RRset:
        if self._owner is None:
            raise ValueError("the first record has no name, since its line is indented")
        ttl = self._last_ttl if self._default_ttl is None else self._default_ttl
        while not (token := self.get()).is_eol_or_eof():
            kind = token.value.upper()
            if kind in TYPES:
                return dns.rrset.from_rdata(self._owner, ttl, self._data(kind))
            if kind[:1].isdigit():
                ttl = self._last_ttl = _seconds(token.value)
            elif kind != "IN":
                raise ValueError(
                    f"{token.value!r} is none of the types that clusterdns supports: {', '.join(TYPES)}"
                )
        raise ValueError("the record has no type")

    def _data(self, kind: str) -> dns.rdata.Rdata:
        start = self.file.tell()
        try:
            data = self._text() if kind == "TXT" else dns.rdata.from_text(IN, kind, self)
        except (ValueError, dns.exception.DNSException) as error:
            self.file.seek(start)
            raise ValueError(f"bad {kind} record {self.file.readline().strip()[:80]!r}: {error}") from None
        if (size := len(data.to_digestable())) > _LONGEST_DATA:
            raise ValueError(f"this {kind} record has {size} bytes of data, and the limit is {_LONGEST_DATA}")
        return data

    def _text(self) -> dns.rdata.Rdata:
        """Read the data of a TXT record. A string that is too long is split, as in CoreDNS."""
        strings = [token.unescape_to_bytes().value for token in self.get_remaining()]
        if not strings:
            raise ValueError("it has no text")
        pieces = [
            each[start : start + _LONGEST_STRING]
            for each in strings
            for start in range(0, len(each) or 1, _LONGEST_STRING)
        ]
        return TXT(IN, dns.rdatatype.TXT, pieces)


def _seconds(word: str) -> int:
    """Read a duration such as `300` or `1h30m`."""
    try:
        return dns.ttl.from_text(word)
    except dns.ttl.BadTTL:
        raise ValueError(f"{word!r} is not a TTL") from None
