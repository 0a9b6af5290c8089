"""Locks a cluster on machines. The lock file is in the state folder, since these commands need no root."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from deploy.plan import folder
from deploy.plan.lock import held
from deploy.plan.state import State


@contextlib.contextmanager
def lock(state: State, purpose: str = "") -> Iterator[None]:
    """Hold the cluster's lock while the block runs. Raises Busy if another command holds it.

    A state folder that was created only for the lock is removed again.
    """
    is_new = not folder.is_state(state.root)
    state.make()
    with held(state.root / "lock", state.name, purpose):
        before = set(state.root.iterdir())
        try:
            yield
        finally:
            with contextlib.suppress(FileNotFoundError):
                if is_new and {*state.root.iterdir(), *state.images.iterdir()} == before:
                    folder.empty(state.root)
