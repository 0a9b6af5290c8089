"""The protobuf wire format: varints, tags and lengths (protobuf.dev, "Encoding"). Pure."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
LONGEST_VARINT = 10  # bytes of a 64-bit number
_SHORT = [bytes([value]) for value in range(0x80)]  # the varints of one byte


class Malformed(ValueError):
    """The bytes are not a valid message."""


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Field numbers and raw values in their order: integers for varints, bytes
    for others. Raises Malformed.
    """
    at = 0
    end = len(data)
    while at < end:
        key = data[at]
        if key < 0x80:  # the fields 1 to 15
            at += 1
        else:
            key, at = read_varint(data, at)
        kind = key & 7
        if kind == VARINT:
            value, at = read_varint(data, at)
            yield key >> 3, value
            continue
        if kind == BYTES:
            size, at = read_varint(data, at)
        elif kind in (FIXED64, FIXED32):
            size = 8 if kind == FIXED64 else 4
        else:
            raise Malformed(f"wire type {kind} is not supported")
        if at + size > end:
            raise Malformed("unexpected end of message")
        yield key >> 3, data[at : at + size]
        at += size


def read_varint(data: bytes | memoryview, at: int) -> tuple[int, int]:
    """The number at an offset, and the offset after it. Raises Malformed."""
    if at < len(data) and (first := data[at]) < 0x80:  # most tags and lengths
        return first, at + 1
    result = 0
    for count, byte in enumerate(data[at : at + LONGEST_VARINT]):
        result |= (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return result, at + count + 1
    raise Malformed("a varint does not end")


def signed(value: int) -> int:
    """A varint as int64. A negative int32 has the same ten bytes."""
    value &= (1 << 64) - 1
    return value - (1 << 64) if value >= 1 << 63 else value


def varint(value: int) -> bytes:
    """An int64 as varint. Negative numbers have ten bytes."""
    if 0 <= value < 0x80:
        return _SHORT[value]
    value &= (1 << 64) - 1
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def integer(number: int, value: int) -> bytes:
    return varint(number << 3 | VARINT) + varint(value)


@lru_cache(1024)  # nearly every field needs this, and most are short
def opening(number: int, size: int) -> bytes:
    """The bytes before a string, bytes or a message of this size."""
    return varint(number << 3 | BYTES) + varint(size)


def delimited(number: int, value: bytes) -> bytes:
    """A field with a string, bytes or a message."""
    return opening(number, len(value)) + value


def fixed64(number: int, value: bytes) -> bytes:
    return varint(number << 3 | FIXED64) + value
