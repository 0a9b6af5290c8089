"""A seed decides a plan, and a failing plan shrinks within its budget."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
from collections.abc import Sequence
from random import Random
from unittest.mock import MagicMock, Mock

import pytest

from apiserver.kinds import SCHEME
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Entry
from hardway.chaos import targets
from hardway.chaos.checks.record import Run, Simulated
from hardway.chaos.overlaps import Overlap
from hardway.chaos.scenarios import schema
from hardway.chaos.targets import Target
from hardway.cli import app
from hardway.simulation import faults
from hardway.simulation.judges.verdicts import RECOVERY
from hardway.simulation.options import format_numbers, parse_numbers
from hardway.simulation.plan import generate_events, generate_plan
from hardway.simulation.schedule import generate_faults
from hardway.simulation.settings import Settings
from hardway.simulation.shrink import Numbers, Shrinker
from hardway.simulation.user.manifests import OUT_OF_SERVICE

SCHEDULES = [generate_faults(Random(seed), 120, Settings()) for seed in range(200)]


def test_all_faults_occur_but_never_in_one_schedule() -> None:
    # These three only prepare or end another fault.
    wanted = faults.SIMULATED.keys() - {"small-disk", "watched-disk", "power-on"}
    with_actions = [generate_plan(seed, 120).scenario.steps for seed in range(10)]
    used = [{step.fault for step in steps} for steps in (*SCHEDULES, *with_actions)]
    assert set().union(*used) == wanted
    assert not any(wanted <= each for each in used)
    assert set() in used


def test_a_member_is_replaced_while_another_one_is_away() -> None:
    def has_missed_change(seed: int) -> bool:
        steps = generate_faults(Random(seed), 120, Settings(controllers=5))
        changes = [step for step in steps if step.fault == "replace-member"]
        absences = [step for step in steps if step.target.endswith("/etcdlite")]
        return any(away.at < change.at < away.ends - 10 for away in absences for change in changes)

    assert sum(map(has_missed_change, range(40))) > 15


def test_a_long_run_has_calm_periods_in_which_no_daemon_has_an_excuse() -> None:
    for seed in range(50):
        steps = generate_faults(Random(seed), 900, Settings())
        in_bursts = [step for step in steps if step.fault not in ("restore", "replace-member")]
        assert not [step for step in in_bursts if step.at < 605 and step.ends + RECOVERY > 600]


def test_seeds_choose_clusters_and_strike_only_their_hosts() -> None:
    plans = [generate_plan(seed, 120) for seed in range(40)]
    assert {plan.settings.controllers for plan in plans} == {1, 3, 5}
    assert {plan.settings.workers for plan in plans} == {2, 3, 4}
    assert any(step.moment for plan in plans for step in plan.scenario.steps)
    for plan in plans:
        workers = plan.settings.hosts("worker")
        assert {action.name for action in plan.actions if action.kind == "Node"} <= set(workers)
        for step in plan.scenario.steps:
            targets.check(step.target, plan.settings.hosts("controller") + workers)


def test_a_limit_holds_only_during_its_run() -> None:
    def kept_events() -> int:
        cache = Cacher(Mock(), [kind]).of(kind)
        for revision in range(1, 10):
            cache.apply("key", revision, Entry("key", "", "key", revision, b"", b"", {}, {}))
        return cache.latest - cache.floor

    kind = next(iter(SCHEME))
    with Settings(limits={"events in a watch cache": 4}).limits_applied():
        assert kept_events() == 4
    assert kept_events() == 9


def test_no_fault_overlaps_a_restore() -> None:
    for steps in SCHEDULES:
        for restore in (step for step in steps if step.fault == "restore"):
            assert [step for step in steps if step.ends >= restore.at and step.at <= restore.ends] == [
                restore
            ]


@pytest.mark.parametrize("only", [None, [], [1, 2, 3, 7]])
def test_the_command_of_a_replay_gives_the_same_plan(only: list[int] | None) -> None:
    plan = generate_plan(5, 45.5, only)
    command = Run(plan.scenario, plan.seed, simulated=Simulated(plan.options)).replay
    given = app.parser().parse_args(command.split()[1:])
    assert (given.scenarios, given.simulate) == (["generated"], True)
    assert generate_plan(given.seed, given.length, given.only) == plan != generate_plan(6, 45.5, only)


def test_an_event_that_the_seed_lacks_is_refused() -> None:
    with pytest.raises(ValueError, match=r"seed 5 has no event 9000, only \d+ events in 30 s"):
        generate_plan(5, 30, [1, 9000])


@pytest.mark.parametrize(("text", "numbers"), [("none", []), ("4", [4]), ("1-3,7,9-10", [1, 2, 3, 7, 9, 10])])
def test_numbers_as_text(text: str, numbers: list[int]) -> None:
    assert (parse_numbers(text), format_numbers(numbers)) == (numbers, text)


@pytest.mark.parametrize("text", ["", "0", "3-1", "1,,2", "x", "1-99999999999"])
def test_wrong_numbers_are_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError):
        parse_numbers(text)


@pytest.mark.parametrize(
    ("step", "problem"),
    [
        ({"fault": "starve", "target": "all"}, "the fault starve cannot be simulated"),
        ({"fault": "kill", "target": "worker-0/containerd"}, "the unit containerd cannot be simulated"),
        ({"fault": "kill", "target": "worker-7"}, "'worker-7' is neither a host"),
        (
            {"fault": "disk-full", "target": "leader", "with": {"leave": 9}},
            "`leave` parameter of the disk-full fault",
        ),
    ],
)
def test_what_cannot_be_simulated_is_named(step: dict[str, object], problem: str) -> None:
    document = {"name": "own", "title": "Own", "length": "5s", "faults": [{"at": "1s", "for": "1s", **step}]}
    assert problem in str(faults.why_not_simulated(schema.parse(document)))


def test_a_simulation_refuses_the_overlaps_that_a_real_cluster_refuses() -> None:
    steps = [
        {"at": "1s", "for": "3s", "fault": each, "target": "worker-0/kubelet"} for each in ("kill", "pause")
    ]
    scenario = schema.parse({"name": "own", "title": "Own", "length": "5s", "faults": steps})
    assert "pause cannot begin during the kill" in str(faults.why_not_simulated(scenario))


@pytest.mark.parametrize("may_overlap", [False, True])
def test_only_a_generated_plan_has_two_faults_on_one_process(may_overlap: bool) -> None:
    cluster = MagicMock(units=lambda host: ("kubelet",), pause=lambda *_: None)
    injector = faults.Faults(cluster, MagicMock(), MagicMock(), may_overlap=may_overlap)

    def pause(host: str) -> contextlib.AbstractAsyncContextManager[None]:
        return injector.applied(schema.Step(0, "pause", host, 1), (Target(host, "kubelet"),))

    async def scenario() -> None:
        async with pause("worker-0"), pause("worker-1"):
            with contextlib.nullcontext() if may_overlap else pytest.raises(Overlap):
                async with pause("worker-0"):
                    pass
        async with pause("worker-0"):
            pass

    asyncio.run(scenario())
    assert cluster.resume.call_count == 3


def test_only_one_shipped_scenario_needs_a_real_cluster() -> None:
    assert [each.name for each in schema.shipped() if faults.why_not_simulated(each)] == ["machine-starved"]


@pytest.mark.parametrize("jobs", [1, 4])
@pytest.mark.parametrize("runs", [0, 7, 500])
@pytest.mark.parametrize("needed", [set(), {9}, {2, 17, 30}])
def test_shrinking_keeps_what_the_failure_needs(needed: set[int], runs: int, jobs: int) -> None:
    tried: list[Numbers] = []

    def first_failing(candidates: Sequence[Numbers]) -> Numbers | None:
        assert len(candidates) <= jobs
        tried.extend(candidates)
        return next((each for each in candidates if needed <= each), None)

    kept = Shrinker(generate_events(3, 120), first_failing, runs=runs, jobs=jobs).shrink(
        "Pod web-1 is wrong", 60.0
    )
    assert len(tried) <= runs
    assert kept == needed if runs == 500 else kept >= needed


def test_a_node_that_is_taken_out_of_service_has_been_given_a_disk() -> None:
    failovers = 0
    for seed in range(1, 21):
        actions = generate_plan(seed, 120.0).actions
        taints = [action for action in actions if action.body.get("key") == OUT_OF_SERVICE]
        if taints:
            creation, deletion = (action for action in actions if action.name.startswith("ledger"))
            assert creation.at < taints[0].at < deletion.at < taints[1].at
            assert taints[0].name in str(creation.body)
            failovers += 1
    assert failovers >= 2
