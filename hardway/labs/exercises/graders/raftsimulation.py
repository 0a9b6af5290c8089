"""Runs the learner's Raft in the Raft simulator, with log compaction, membership changes and power loss."""

from __future__ import annotations

import logging
from collections.abc import Iterator

from etcdlite.simulation.rules import Violation
from etcdlite.simulation.scenario import Scenario
from hardway.labs.exercises.cases import BrokenRule, Case, combinations

SEEDS = 12


def check_seed(seed: int, only_elections: bool) -> None:
    """Several members run your code under random faults. The same seed always gives the same run."""
    scenario = Scenario(seed, nervous=only_elections)
    logging.disable(logging.WARNING)  # most seeds cause a torn write, which the member warns about
    try:
        scenario.run()
    except Violation as violation:
        finding = f"{violation}\n\nThe last messages:\n{scenario.world.describe()}"
        raise BrokenRule("a guarantee of Raft", finding) from None
    finally:
        logging.disable(logging.NOTSET)


def cases() -> Iterator[Case]:
    yield from combinations(check_seed, seed=range(SEEDS), only_elections=[False, True])
