"""Remembers the results of a function of users' text, which can be of any length."""

from collections.abc import Callable
from functools import lru_cache, wraps
from typing import Any, cast

MAX_BYTES = 1 << 20


def remembered[Function: Callable[..., Any]](entries: int) -> Callable[[Function], Function]:
    """Like `lru_cache`, but it is emptied whenever the lengths of its first arguments add up to `MAX_BYTES`.

    Only a miss is counted, so a hit runs no Python code.
    """

    def decorate(function: Function) -> Function:
        length = 0

        @lru_cache(entries)
        @wraps(function)
        def cached(text: str | bytes, *others: object, **named: object) -> object:
            nonlocal length
            length += len(text)
            if length > MAX_BYTES:
                cached.cache_clear()
                length = len(text)
            return function(text, *others, **named)

        return cast("Function", cached)

    return decorate
