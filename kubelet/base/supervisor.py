"""Restarts work that fails.

A full disk, a failed fork or a bug must neither stop the kubelet nor leave it running
without one of its parts.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.failures import explain
from componentbase.tasks import failure_of
from kubeclient.store import CacheMutatedError

log = logging.getLogger(__name__)

FIRST, LONGEST = 0.5, 30.0
STEADY = 60.0  # after this many seconds without a failure the back-off starts again from `FIRST`


async def supervise(name: str, work: Callable[[], Awaitable[None]], clock: Clock) -> None:
    """Run `work` until it returns or is cancelled. After a failure, log the error, wait and restart it.

    Only `CacheMutatedError` is raised: it shows a bug that tests must find.
    """
    backoff = Backoff(FIRST, LONGEST)
    while True:
        began = clock.monotonic()
        if (error := await failure_of(work)) is None:
            return
        if _is_mutation(error):
            raise error
        if clock.monotonic() - began > STEADY:
            backoff.reset()
        delay = backoff.next()
        bug = error if explain(error) is None else None
        log.error("%s failed: %s", name, reason(error), exc_info=bug, extra={"retry": f"{delay:.1f}s"})
        del error, bug  # the traceback would keep the failed work's objects while the next attempt runs
        await clock.sleep(delay)


def _is_mutation(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return any(_is_mutation(each) for each in error.exceptions)
    return isinstance(error, CacheMutatedError)


def reason(error: BaseException) -> str:
    """The type and text of an error; for a group of exceptions, of its first cause."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}"
