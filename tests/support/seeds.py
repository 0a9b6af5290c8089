"""The seeds of a generated test: a few in `make test`, the others in the part `slow`."""

from __future__ import annotations

import pytest


def seeds(count: int, *, quick: int) -> list[object]:
    """The values for `parametrize`."""
    return [pytest.param(seed, marks=() if seed < quick else pytest.mark.slow) for seed in range(count)]
