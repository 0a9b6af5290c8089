"""Random ids for objects and requests."""

from __future__ import annotations

import os

_VARIANTS = "89ab"
_BATCH = 64
_ready: list[str] = []
os.register_at_fork(after_in_child=_ready.clear)  # two processes must not give out the same ids


def new_uid() -> str:
    """A random UUID, version 4. They are made in batches; the uuid module takes many times as long."""
    if not _ready:
        digits = os.urandom(16 * _BATCH).hex()
        _ready.extend(_uuid(digits[at : at + 32]) for at in range(0, len(digits), 32))
    return _ready.pop()


def _uuid(text: str) -> str:
    variant = _VARIANTS[int(text[16], 16) % 4]
    return f"{text[:8]}-{text[8:12]}-4{text[13:16]}-{variant}{text[17:20]}-{text[20:]}"
