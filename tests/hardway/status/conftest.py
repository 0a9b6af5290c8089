"""Healthy clusters of fake hosts."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.hardway.status.world import LAB, World


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    """One controller and one worker."""
    with World(tmp_path) as made:
        yield made


@pytest.fixture
def three(tmp_path: Path) -> Iterator[World]:
    """Three controllers and three workers."""
    with World(tmp_path, LAB) as made:
        yield made
