"""Every test in this folder fails if a cached object is changed."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

import pytest

from componentbase import virtualtime
from tests.controllers.world import World


@pytest.fixture(autouse=True)
def _detector(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HARDWAY_CACHE_MUTATION_DETECTOR", "1")


def run(work: Coroutine[Any, Any, None]) -> None:
    """Run an asynchronous test on virtual time."""
    virtualtime.run(work)


__all__ = ["World", "run"]
