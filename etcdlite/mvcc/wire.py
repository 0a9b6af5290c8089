"""A small protobuf encoder, for responses that consist mostly of bytes that are already encoded.

A stored KeyValue is kept in its wire encoding. So the response to a range joins these bytes, and a watch
event is encoded once for all its watchers. Only the three field types that this needs are here.
"""

from __future__ import annotations

_SHORT = [bytes((n,) if n < 0x80 else (n & 0x7F | 0x80, n >> 7)) for n in range(0x800)]  # tags, most lengths
_MORE = [bytes((n | 0x80,)) for n in range(0x80)]  # a byte that is not the last


def varint(value: int) -> bytes:
    """An unsigned base-128 number. Negative int64 values are encoded as their 64-bit two's complement."""
    if 0 <= value < 0x800:
        return _SHORT[value]
    if 0 < value < 1 << 18:  # most revisions
        return _MORE[value & 0x7F] + _SHORT[value >> 7]
    value &= 0xFFFF_FFFF_FFFF_FFFF
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def varint_bytes(data: bytes) -> int:
    """Number of bytes that the varint at the beginning of `data` takes."""
    return next((n for n, byte in enumerate(data[:10], 1) if byte < 0x80), 10)


def number(field: int, value: int) -> bytes:
    """A varint field. Zero gives no bytes, as in proto3."""
    return _SHORT[field << 3] + varint(value) if value else b""


def chunk(field: int, content: bytes) -> bytes:
    """A bytes or message field, present even when empty."""
    return b"".join((_SHORT[field << 3 | 2], varint(len(content)), content))


def chunk_prefix(field: int, length: int) -> bytes:
    """What stands before the content of a bytes or message field."""
    return _SHORT[field << 3 | 2] + varint(length)
