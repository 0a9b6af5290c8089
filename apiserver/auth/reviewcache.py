"""Keeps the responses of an authentication or authorization webhook for their time to live (TTL)."""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Hashable

from apiserver.auth.pending import Pending, own_responses

MAX_ENTRIES = 4096
NOT_CACHED = 0.0  # the TTL of a failed call: the next request tries again


class ReviewCache[T]:
    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._entries: dict[bytes, tuple[float, T]] = {}

    def get(self, question: bytes, review: Callable[[], Awaitable[tuple[T, float]]]) -> T:
        """The response to a question. Raises Pending if `review` must first fetch it, with its TTL."""
        key = hashlib.sha256(question).digest()  # the client decides how long the question is
        # The request that has waited for a response may use it, even if the TTL is zero.
        waited_for: dict[Hashable, T] = own_responses()
        if (self, key) in waited_for:
            return waited_for[self, key]
        if key in self._entries:
            expires, response = self._entries[key]
            if self._clock() < expires:
                return response
        raise Pending(lambda: self._fetch(key, review))

    async def _fetch(self, key: bytes, review: Callable[[], Awaitable[tuple[T, float]]]) -> None:
        response, ttl = await review()
        own_responses()[self, key] = response
        if ttl == NOT_CACHED:
            return
        if len(self._entries) >= MAX_ENTRIES:
            self._entries.clear()
        self._entries[key] = (self._clock() + ttl, response)
