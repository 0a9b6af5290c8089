"""`lab check` names the step of a slip, and accepts one that does no harm.

A run makes a sample of the slips of one lab, after `hardway lab NN` has done the earlier labs.
`HARDWAY_LONG=1` makes all slips, in one pass through the labs.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator

import pytest

from deploy.bringup.plan import Plan
from deploy.plan.state import State
from deploy.topology import load
from hardway.labs import onehour, solo
from tests.hardway.labs import hosts
from tests.hardway.labs.slips.generate import LABS, generate
from tests.hardway.labs.slips.reader import Reader, stretches
from tests.support.seeds import IS_LONG, sample

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(4),
    pytest.mark.needs("root", "containerd"),
    pytest.mark.timeout(5400),
]

SEED = 1  # of the slips themselves; change it to search for others
COUNT = 60
SAMPLED_LABS = sample(LABS, 1)


def readers() -> Generator[Reader]:
    with hosts.unbuilt() as cluster:
        folder = cluster.state.parent
        if LABS[0] in SAMPLED_LABS:
            state = State(solo.CLUSTER, folder / solo.CLUSTER)
            with contextlib.closing(onehour.Terminal(state, hosts.PATIENCE)) as terminal:
                yield Reader(solo.plan_of(state), terminal, folder, stretches(LABS[:1]))
        if later := [lab for lab in LABS[1:] if lab in SAMPLED_LABS]:
            with hosts.terminal(cluster) as terminal:
                plan = Plan(load(cluster.topology), State("lab", cluster.state))
                yield Reader(plan, terminal, folder, stretches(later))


def test_generated_slips() -> None:
    slips = sample((slip for slip in generate(SEED, COUNT) if slip.step.lab in SAMPLED_LABS), 2)
    results = []
    with contextlib.closing(readers()) as in_turn:
        for reader in in_turn:
            try:
                reader.learn()
                reader.make(slips)
            finally:
                reader.clean()
            results += reader.results.values()
    harmful = [result for result in results if result.harm]
    misnamed = [str(result) for result in harmful if not result.names_the_step]
    print(f"{len(harmful)} of {len(results)} slips do harm; the check misnames {len(misnamed)}")
    assert len(results) == len(slips) > 0
    assert [str(result) for result in harmful if result.is_passed] == []
    assert [str(result) for result in results if not result.harm and not result.is_accepted] == []
    if IS_LONG:  # a sample is too small for shares
        assert COUNT / 4 < len(harmful) < COUNT
        assert len(misnamed) <= len(harmful) / 10, misnamed
