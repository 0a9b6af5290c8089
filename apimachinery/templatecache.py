"""Keeps results that the pods of one template share. A rollout sends the same spec a thousand times.

Invariants:

- The key has the whole input of a pure function. So no entry is ever out of date.
- A result is kept as JSON, and each caller gets a copy of its own.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import orjson

MAX_ENTRIES = 64
MAX_KEY_BYTES = 32 * 1024  # a larger pod is computed each time


class TemplateCache:
    """The latest results of one function."""

    def __init__(self) -> None:
        self._results: dict[bytes, bytes] = {}

    def get(self, key: bytes, compute: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        """The result of `compute`, which must depend on `key` alone. An exception is not kept."""
        known = self._results.get(key)
        if known is not None:
            copy: dict[str, Any] = orjson.loads(known)
            return copy
        result = compute()
        if len(key) <= MAX_KEY_BYTES:
            self._keep(key, result)
        return result

    def _keep(self, key: bytes, result: dict[str, Any]) -> None:
        try:
            encoded = orjson.dumps(result)
        except orjson.JSONEncodeError:
            return  # such as a number of more than 64 bits
        if len(self._results) >= MAX_ENTRIES:
            self._results.clear()  # the templates that are still in use return with their next pod
        self._results[key] = encoded
