"""Framing of gRPC messages in a stream: a flag byte, four bytes of length, the message. Pure."""

from __future__ import annotations

import struct
from typing import Final

from componentbase.grpcwire.status import Code, RpcError

_PREFIX = struct.Struct(">BL")
PREFIX_BYTES: Final = _PREFIX.size


def prefix(length: int) -> bytes:
    """The prefix of an uncompressed message."""
    return _PREFIX.pack(0, length)


class MessageReader:
    """Cuts the data of a stream into messages.

    `held` is the number of bytes kept of an unfinished message, `missing` the number that it still needs.
    """

    __slots__ = ("_limit", "_parts", "held", "missing")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._parts: list[bytes] = []
        self.held = 0
        self.missing = PREFIX_BYTES

    def feed(self, data: bytes) -> list[bytes]:
        """The messages that `data` completes. Raises RpcError for one that is too large or compressed."""
        length = len(data) - PREFIX_BYTES
        if not self.held and 0 <= length <= self._limit and _PREFIX.unpack_from(data) == (0, length):
            return [data[PREFIX_BYTES:]]  # the common case: exactly one message
        if self.held:
            self._parts.append(data)
            self.held += len(data)
            if len(data) < self.missing:  # joining now would take quadratic time for a large message
                self.missing -= len(data)
                return []
            data = b"".join(self._parts)
            self._parts.clear()
        found: list[bytes] = []
        position, size = 0, len(data)
        while True:
            self.missing = PREFIX_BYTES - (size - position)
            if self.missing > 0:
                break
            start = position + PREFIX_BYTES
            end = start + self._length(data, position)
            self.missing = end - size
            if self.missing > 0:
                break
            found.append(data[start:end])
            position = end
        self.held = size - position
        if self.held:
            self._parts.append(data[position:] if position else data)
        return found

    def _length(self, data: bytes, position: int) -> int:
        flag, length = _PREFIX.unpack_from(data, position)
        if length > self._limit:
            text = f"grpc: received message larger than max ({length} vs. {self._limit})"
            raise RpcError(Code.RESOURCE_EXHAUSTED, text)
        if flag == 1:
            text = "grpc: compressed flag set with identity or empty encoding"
            raise RpcError(Code.INTERNAL, text)
        if flag:
            raise RpcError(Code.INTERNAL, f"grpc: unexpected payload flag {flag}")
        return int(length)
