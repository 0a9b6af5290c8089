"""Decisions that need a response from another server.

Authenticators and authorizers decide at once or raise Pending. The chain then waits for the
other server and calls the authorizer again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from contextvars import ContextVar
from typing import Any

from apimachinery import errors

MOST = 100  # requests to other servers for one request

_responses: ContextVar[dict[Hashable, Any]] = ContextVar("responses")


class Pending(Exception):
    """The error for a decision that needs another server first. `wait` returns when it can be repeated."""

    def __init__(self, wait: Callable[[], Awaitable[None]]) -> None:
        super().__init__("waiting for another server")
        self.wait = wait


class SingleFlight[T]:
    """Lets concurrent requests share one call to another server.

    The first request makes the call in its own task. If it is cancelled, the next one takes over.
    """

    def __init__(self) -> None:
        self._results: dict[Hashable, asyncio.Future[T]] = {}

    async def run(self, key: Hashable, call: Callable[[], Awaitable[T]]) -> T:
        while (result := self._results.get(key)) is not None:
            await asyncio.wait([result])
            if not result.cancelled():
                return result.result()
        result = self._results[key] = asyncio.get_running_loop().create_future()
        try:
            result.set_result(await call())
            return result.result()
        finally:
            result.cancel()  # without effect if it is done
            del self._results[key]


def own_responses() -> dict[Hashable, Any]:
    """A place for the responses that the running decision has waited for. It ends with that decision."""
    return _responses.get({})


async def decided[*Ts, T](decide: Callable[[*Ts], T], *arguments: *Ts) -> T:
    """The result of `decide`, which is repeated after each wait for another server."""
    try:
        return decide(*arguments)
    except Pending as pending:
        wait = pending.wait

    async def attempt() -> T:
        return decide(*arguments)

    return await _repeat(wait, attempt)


async def settled[*Ts, T](decide: Callable[[*Ts], Awaitable[T]], *arguments: *Ts) -> T:
    """Like `decided`, for a request that is handled in several steps."""
    try:
        return await decide(*arguments)
    except Pending as pending:
        wait = pending.wait
    return await _repeat(wait, decide, *arguments)


async def _repeat[*Ts, T](
    wait: Callable[[], Awaitable[None]], decide: Callable[[*Ts], Awaitable[T]], *arguments: *Ts
) -> T:
    """Wait and decide again, until the decision needs no further response."""
    # Few requests come this far, so only they pay for the context variable.
    token = _responses.set({})
    try:
        for _ in range(MOST):
            await wait()
            try:
                return await decide(*arguments)
            except Pending as pending:
                wait = pending.wait
    finally:
        _responses.reset(token)
    raise errors.internal_error("the request depends on too many responses of other servers")
