"""A control plane with simulated nodes: a small version of `python -m bench hollow`, which has 1,000 of them.

Each step raises if its goal is not reached in time. If a zone stops, only its own nodes are lost.
"""

from __future__ import annotations

from typing import Any

import pytest
import uvloop

from bench.harness import plane
from bench.scale import hollow


class Dead:
    """A control plane in which one daemon has exited. `words` is the end of its log."""

    def __init__(self, name: str, words: str) -> None:
        self._name, self._words = name, words
        self.revived: list[str] = []

    def died(self) -> list[str]:
        return [self._name]

    def last_words(self, name: str) -> str:
        return self._words

    def revive(self, names: list[str]) -> None:
        self.revived += names


@pytest.mark.parametrize(
    ("name", "words", "comes_back"),
    [
        ("scheduler", "ERROR componentbase.tasks LeaseLost: kube-scheduler", True),
        ("scheduler", "ERROR componentbase.tasks KeyError: 'spec'", False),
        ("etcdlite-0", "ERROR componentbase.tasks LeaseLost: nonsense", False),
    ],
)
def test_only_a_leader_without_lease_is_started_again(name: str, words: str, comes_back: bool) -> None:
    plane: Any = Dead(name, words)
    if comes_back:
        hollow.revive_leaders(plane, "rolled")
    else:
        with pytest.raises(hollow.Exited, match=f"rolled: {name} exited"):
            hollow.revive_leaders(plane, "rolled")
    assert plane.revived == [name] * comes_back


@pytest.mark.slow
@pytest.mark.minutes(3)
@pytest.mark.timeout(900)
def test_nodes_pods_an_update_a_drain_and_a_dead_zone() -> None:
    scale = hollow.Scale(nodes=45, pods=120, deployment=40, drained=3, timeout=240.0, idle=12.0)
    with plane.running() as running:
        running.start_scheduler()
        running.start_controllers()  # with a shorter grace period, a busy machine would lose other nodes too
        took = uvloop.run(hollow.story(running, scale))
        assert not running.died()
    assert set(took) >= {"registered", "filled", "rolled", "drained", "zone lost", "zone back"}
    assert took["oldest lease"] < 40
