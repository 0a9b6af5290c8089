"""A cache for responses of upstream servers. Pure: the time is an argument.

A message is stored as received. Only its id and its TTLs change, and their positions are computed once.
"""

from __future__ import annotations

import contextlib
import struct
from collections import OrderedDict
from typing import NamedTuple

CAPACITY = 9984
"""The maximum of messages of each kind, as in CoreDNS' cache plugin."""
MAX_TTL = 30
"""Seconds; the value in a typical Corefile of a cluster (`cache 30`)."""
NOERROR, NXDOMAIN = 0, 3
_OPT, _SOA = 41, 6
_HEADER = 12
_TRUNCATED = 0x02


class Malformed(ValueError):
    """The message ends too early."""


class _Entry(NamedTuple):
    message: bytes
    stored: float
    expires: float
    ttls: tuple[tuple[int, int], ...]


class _Layout(NamedTuple):
    """The TTLs as (position, seconds), and the caching time that a negative response's SOA allows."""

    ttls: tuple[tuple[int, int], ...]
    answers: int
    denial: int | None


def layout(message: bytes) -> _Layout:
    """Find the TTLs in a message. Raises Malformed."""
    try:
        questions, *counts = struct.unpack_from(">4H", message, 4)
        position = _HEADER
        for _ in range(questions):
            position = after_name(message, position) + 4
        ttls: list[tuple[int, int]] = []
        denial: int | None = None
        for number in range(sum(counts)):
            position = after_name(message, position)
            kind, _, ttl, size = struct.unpack_from(">HHIH", message, position)
            # The TTL field of an OPT record is not a time (RFC 6891 6.1.3).
            if kind != _OPT:
                ttls.append((position + 4, ttl))
            position += 10 + size
            if kind == _SOA and counts[0] <= number < counts[0] + counts[1]:
                (minimum,) = struct.unpack_from(">I", message, position - 4)
                denial = min(ttl, minimum)
        if position > len(message):
            raise Malformed("a record ends behind the message")
    except (struct.error, IndexError) as error:
        raise Malformed(str(error)) from None
    return _Layout(tuple(ttls), counts[0], denial)


def capped(message: bytes, max_ttl: int) -> bytes:
    """The message with no TTL above this one. A malformed one stays as it is."""
    changed = bytearray(message)
    with contextlib.suppress(Malformed):
        for position, ttl in layout(message).ttls:
            struct.pack_into(">I", changed, position, min(ttl, max_ttl))
    return bytes(changed)


def after_name(message: bytes, position: int) -> int:
    while size := message[position]:
        if size >= 0xC0:
            return position + 2
        position += size + 1
    return position + 1


def key_of(query: bytes) -> bytes:
    """The key of a query: all of it except the id, in lower case.

    Flags and EDNS options are part of the key, so a cached response is only used for queries
    with the same ones.
    """
    return query[2:].lower()


class Cache:
    """A cache of DNS messages. When it is full, it drops the least recently used one.

    Negative responses get a cache of their own, so a flood of names that do not exist
    does not displace others.
    """

    def __init__(self, capacity: int = CAPACITY, max_ttl: int = MAX_TTL) -> None:
        self._capacity, self._max_ttl = capacity, max_ttl
        self._entries: OrderedDict[bytes, _Entry] = OrderedDict()

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, query: bytes, now: float) -> bytes | None:
        """The cached response to `query`. It has the id of the query, and its TTLs are reduced by its age."""
        key = key_of(query)
        entry = self._entries.get(key)
        if entry is None or entry.expires <= now:
            self._entries.pop(key, None)
            return None
        self._entries.move_to_end(key)
        return _aged(entry, query, int(now - entry.stored))

    def put(self, query: bytes, message: bytes, now: float) -> None:
        """Cache a response, unless it is truncated, failed, or has no duration."""
        rcode = message[3] & 0x0F if len(message) >= _HEADER else -1
        if rcode not in (NOERROR, NXDOMAIN) or message[2] & _TRUNCATED:
            return
        try:
            found = layout(message)
        except Malformed:
            return
        if rcode == NOERROR and found.answers > 0:
            seconds = min(self._max_ttl, *(ttl for _, ttl in found.ttls))
        else:  # RFC 2308 5: a negative response without SOA must not be cached.
            seconds = min(self._max_ttl, found.denial or 0)
        if seconds <= 0:
            return
        key = key_of(query)
        self._entries[key] = _Entry(message, now, now + seconds, found.ttls)
        self._entries.move_to_end(key)
        if len(self._entries) > self._capacity:
            self._entries.popitem(last=False)


def _aged(entry: _Entry, query: bytes, age: int) -> bytes:
    message = bytearray(entry.message)
    message[:2] = query[:2]
    # The client compares the question byte by byte, including upper and lower case.
    end = after_name(query, _HEADER)
    message[_HEADER:end] = query[_HEADER:end]
    for position, ttl in entry.ttls:
        struct.pack_into(">I", message, position, max(0, ttl - age))
    return bytes(message)
