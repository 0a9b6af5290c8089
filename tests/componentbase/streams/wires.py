"""Byte streams in memory."""

from __future__ import annotations

import asyncio


class Wire:
    """One endpoint of a byte stream in memory; `other` is its peer."""

    def __init__(self) -> None:
        self.inbox: asyncio.Queue[bytes] = asyncio.Queue()
        self.other: Wire | None = None
        self.closed = False

    async def read(self) -> bytes:
        return b"" if self.closed else await self.inbox.get()

    async def write(self, data: bytes) -> None:
        if self.closed or self.other is None or self.other.closed:
            raise ConnectionResetError("closed")
        self.other.inbox.put_nowait(data)

    def close(self) -> None:
        if not self.closed and self.other is not None:
            self.other.inbox.put_nowait(b"")
            self.inbox.put_nowait(b"")
        self.closed = True


def wires() -> tuple[Wire, Wire]:
    left, right = Wire(), Wire()
    left.other, right.other = right, left
    return left, right
