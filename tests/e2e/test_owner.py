"""No order of commands loses a write or a key, even if some are killed. `tests/e2e/owner` has the rules."""

from __future__ import annotations

import pytest

from tests.e2e.owner.commands import new_cluster, play
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.needs("root", "containerd", "kubectl", "ipv6"),
    pytest.mark.timeout(1800),
    pytest.mark.minutes(4),
]


@pytest.mark.parametrize("seed", sample(range(20), 1))
def test_an_owner_loses_nothing(seed: int) -> None:
    with new_cluster() as owner:
        play(owner, seed)


@pytest.mark.needs("HARDWAY_LONG=1")
@pytest.mark.parametrize("seed", [20, 21])
def test_an_owner_without_root_loses_nothing(seed: int) -> None:
    with new_cluster(without_root=True) as owner:
        play(owner, seed)
