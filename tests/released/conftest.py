"""Provides the releases, and decides which of them start real hosts in this run."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.released import environments
from tests.released.version import Version
from tests.support.needs import RELEASES
from tests.support.parts import part_of
from tests.support.seeds import sample

HERE = Path(__file__).parent


@pytest.fixture
def release(request: pytest.FixtureRequest) -> Version:
    """The release whose commit the test gives as an indirect parameter."""
    return environments.built(request.param)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Of the tests with hosts, keep those of the newest release and a sample of the others."""
    with_hosts = [item for item in items if item.path.parent == HERE and part_of(item) == "cluster"]
    chosen = {RELEASES[-1], *sample(RELEASES[:-1], 1)}
    left_out = {item for item in with_hosts if item.callspec.params["release"] not in chosen}
    items[:] = [item for item in items if item not in left_out]
