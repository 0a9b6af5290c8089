"""Defines `Fault`, a change to a running system that is applied once and undone once.

Each subprocess of a fault gets its own process group, so that Ctrl-C cannot interrupt an undo halfway.
"""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Callable, Sequence
from typing import Any

from deploy import ExpectedError
from deploy.access.host import HOST_ERRORS
from deploy.system import external


class FaultError(ExpectedError):
    """Raised when a fault cannot be applied or undone. The message names the command and its error."""


class NothingToBreak(FaultError):
    """Raised when a fault would have no effect on the chosen targets."""


class Part(enum.Enum):
    """A part of a host that a fault can change. See `overlaps.py`."""

    PROCESS = "process"
    DATA = "etcd data"
    FREE_SPACE = "free disk space"
    FSYNC_FILTER = "fsync filter"
    FSYNC = "fsync calls"
    LATENCY = "network latency"
    BANDWIDTH = "bandwidth"
    PACKET_FILTER = "network"


class Fault:
    """A change to a running system that can be undone.

    `apply` and `undo` are idempotent. If `apply` fails halfway, it rolls back its changes before it raises
    the error. As a context manager, the fault is active inside the block.

    `is_repaired` returns True if the applied fault no longer has an effect, for example because the user has
    started a killed daemon. `undo` must not disturb a target that has been repaired.
    """

    def __init__(
        self,
        apply: Callable[[], None],
        undo: Callable[[], None],
        is_repaired: Callable[[], bool] = lambda: False,
    ) -> None:
        self.is_repaired = is_repaired
        self._apply = apply
        self._undo = undo
        self._applied = False

    def apply(self) -> None:
        """Apply the fault unless it is already active. Raises FaultError or OSError if that fails."""
        if self._applied:
            return
        self._applied = True
        try:
            self._apply()
        except BaseException:
            with contextlib.suppress(FaultError, OSError, *HOST_ERRORS):  # the first error is the useful one
                self.undo()
            raise

    def undo(self) -> None:
        """Undo the fault. If its target no longer exists, there is nothing to undo."""
        if self._applied:
            self._undo()
            self._applied = False

    def adopt(self) -> None:
        """Mark the fault as applied by another process, so that this process can undo it."""
        self._applied = True

    @property
    def applied(self) -> bool:
        """Return True if the fault is currently applied."""
        return self._applied

    def __enter__(self) -> Fault:
        self.apply()
        return self

    def __exit__(self, *_: object) -> None:
        self.undo()


def run_program(command: Sequence[str], timeout: float, name: str, **options: Any) -> str:
    """Call `external.run` in a new process group, so that Ctrl-C cannot stop a fault halfway."""
    return external.run(command, timeout, FaultError, name, process_group=0, **options)
