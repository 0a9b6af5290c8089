"""Polls for a condition."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from deploy.access.control import HostDown
from tests.support.polling import poll

DEADLINE = 60.0


def eventually(check: Callable[[], Any]) -> Any:
    """Repeat `check` until its result is true, and return it. Fails after a deadline."""
    return poll(check, DEADLINE, ignoring=(OSError, HostDown))
