"""Locks a cluster on machines. The lock file is in the state folder, since these commands need no root."""

from __future__ import annotations

import contextlib
import fcntl
from collections.abc import Iterator

from deploy.plan.state import Busy, State


@contextlib.contextmanager
def lock(state: State) -> Iterator[None]:
    """Hold the cluster's lock while the block runs. Raises Busy if another command holds it."""
    state.make()
    with (state.root / "lock").open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Busy(f"another command is changing cluster {state.name!r}") from None
        yield
