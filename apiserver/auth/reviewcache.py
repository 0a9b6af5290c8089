"""Keeps the responses of an authentication or authorization webhook for their time to live (TTL)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable
from typing import Generic, TypeVar

from apiserver.auth.pending import Pending, own_responses

T = TypeVar("T")

MAX_ENTRIES = 4096
FAILURE_TTL = 5.0  # the longest time for which a failed call is not repeated


class ReviewCache(Generic[T]):
    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._entries: dict[Hashable, tuple[float, T]] = {}

    def get(self, key: Hashable, review: Callable[[], Awaitable[tuple[T, float]]]) -> T:
        """The response for a key. Raises Pending if `review` must first fetch it, with its TTL."""
        # The request that has waited for a response may use it, even if the TTL is zero.
        waited_for: dict[Hashable, T] = own_responses()
        if (self, key) in waited_for:
            return waited_for[self, key]
        if key in self._entries:
            expires, response = self._entries[key]
            if self._clock() < expires:
                return response
        raise Pending(lambda: self._fetch(key, review))

    async def _fetch(self, key: Hashable, review: Callable[[], Awaitable[tuple[T, float]]]) -> None:
        response, ttl = await review()
        own_responses()[self, key] = response
        if len(self._entries) >= MAX_ENTRIES:
            self._entries.clear()
        self._entries[key] = (self._clock() + ttl, response)
