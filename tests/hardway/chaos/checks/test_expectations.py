"""Each check finds the violation that it is for, and no other."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace

import pytest

from hardway.chaos.checks.counters import Seen
from hardway.chaos.checks.deployments import Look
from hardway.chaos.checks.etcd.history import Event
from hardway.chaos.checks.etcd.model import Response
from hardway.chaos.checks.expectations import back, decide
from hardway.chaos.checks.record import (
    NOT_UNDONE,
    Backup,
    CheckResult,
    CpuSample,
    Reign,
    Run,
    Sample,
    Simulated,
    leaders,
)
from hardway.chaos.scenarios.schema import GENERATED
from tests.hardway.chaos import runs


def broken_checks(run: Run) -> dict[str, str]:
    """The failed checks, each with its first violation."""
    return {result.check: result.violations[0] for result in decide(run).results if not result.holds}


def test_nothing_is_found_where_nothing_is_wrong() -> None:
    assert broken_checks(runs.good()) == {}


def lose_in_etcd(run: Run) -> None:
    run.etcd.log = [event for event in run.etcd.log if event.revision != run.etcd.base + 9]


def lose_through_the_api(run: Run) -> None:
    run.stored["w0-k0"] = 3


def read_old_from_etcd(run: Run) -> None:
    last = run.etcd.calls[-1]
    run.etcd.calls[-1] = replace(last, response=Response(runs.BASE + 3, ((runs.value(2),),)))


def read_old_through_the_api(run: Run) -> None:
    run.counters.reads.append(Seen("w0-k0", 2, 20.3, 20.4))


def watch_misses(run: Run) -> None:
    watch = run.etcd.watches[0]
    run.etcd.watches[0] = replace(watch, batches=watch.batches[:4] + watch.batches[5:])


def api_watch_repeats(run: Run) -> None:
    run.counters.watched.insert(5, ("w0-k0", 3))


def bind_twice(run: Run) -> None:
    run.bindings.append((104, "p1", "w0"))


def never_whole_again(run: Run) -> None:
    run.service.looks = [
        look if look.at < 10 else Look(look.at, 2, {"p0": "w0", "p1": "w1"}) for look in run.service.looks
    ]


def a_worker_stays_mute(run: Run) -> None:
    run.service.responses = [one for one in run.service.responses if one[0] < 10 or one[1] != "w1"]


def no_leader_again(run: Run) -> None:
    run.samples = [replace(one, role=-1) if one.at >= 10 else one for one in run.samples]


def two_leaders_for_ever(run: Run) -> None:
    run.samples = [replace(one, role=1) if one.at >= 10 and one.host == "c0" else one for one in run.samples]


def could_not_undo(run: Run) -> None:
    run.strikes[0].error = f"{NOT_UNDONE}: nft: no"


def store_stands_still(run: Run) -> None:
    inside = [call for call in run.etcd.calls if 5 <= call.invoked < 15]
    numbers = {call.response.revision for call in inside if call.response}
    run.etcd.calls = [call for call in run.etcd.calls if call not in inside]
    run.etcd.log = [event for event in run.etcd.log if event.revision not in numbers]
    watch = run.etcd.watches[0]
    run.etcd.watches[0] = replace(
        watch, batches=tuple(batch for batch in watch.batches if batch.revision not in numbers)
    )
    # Later events have the version of their key, which would show that some are missing.
    run.etcd.log = [bare(event) for event in run.etcd.log]
    run.etcd.watches[0] = replace(
        run.etcd.watches[0],
        batches=tuple(
            replace(batch, events=tuple(bare(event) for event in batch.events))
            for batch in run.etcd.watches[0].batches
        ),
    )
    run.etcd.calls = run.etcd.calls[:-1] + runs.refused_puts(5, 15)


def bare(event: Event) -> Event:
    assert event.value is not None
    return replace(event, value=replace(event.value, version=None))


def service_stands_still(run: Run) -> None:
    run.service.responses = [
        (at, worker, worker != "w0" or not 5 <= at <= 10) for at, worker, _ in run.service.responses
    ]


def was_evicted(run: Run) -> None:
    run.service.looks.append(Look(29.0, 3, {"p0": "w0", "p1": "w1", "p9": "w0"}))


def was_not_ready(run: Run) -> None:
    run.service.looks.insert(3, Look(2.5, 2, {"p0": "w0", "p1": "w1"}))


def was_not_ready_between_two_looks(run: Run) -> None:
    for look in run.service.looks:
        look.ready_since["p0"] = "earlier" if look.at < 7 else "later"


def backup_is_old(run: Run) -> None:
    run.backups = [Backup("partition c0", 7.5, {"w0-k0": 6})]


def backup_fails(run: Run) -> None:
    run.backups = [Backup("partition c0", 9.5, refused="no member")]


@pytest.mark.parametrize(
    ("spoil", "check", "words"),
    [
        (lose_in_etcd, "acknowledged", "etcd k: acknowledged at revision 109, but is missing"),
        (lose_through_the_api, "acknowledged", "acknowledged 29, but holds 3"),
        (read_old_from_etcd, "linearizable", "get k"),
        (read_old_through_the_api, "linearizable", "read 2 after 20 had been stored"),
        (watch_misses, "watches", "watch"),
        (api_watch_repeats, "watches", "watch showed 3 after 4"),
        (bind_twice, "bound-once", "pod p1: bound to w1, then w0"),
        (never_whole_again, "recovered", "not seen: Deployment whole"),
        (a_worker_stays_mute, "recovered", "not seen: Service responds"),
        (no_leader_again, "recovered", "not seen: members agree"),
        (two_leaders_for_ever, "recovered", "not seen: members agree"),
        (could_not_undo, "recovered", "partition c0 at 4.4 s: could not be undone: nft: no"),
        (store_stands_still, "writes-continue", "no write was acknowledged in 11.0 s"),
        (service_stands_still, "service-continues", "no response from the Service on w0"),
        (was_evicted, "pods-stay", "pod p2 had been replaced"),
        (was_not_ready, "pods-ready", "only 2 pods were Ready"),
        (was_not_ready_between_two_looks, "pods-ready", "p0 was not Ready shortly before 6.5 s"),
        (backup_is_old, "backups-complete", "w0-k0 had 7, but the backup has 6"),
        (backup_fails, "backups-complete", "partition c0: no member"),
    ],
)
def test_each_wrong_is_found(spoil: Callable[[Run], None], check: str, words: str) -> None:
    run = runs.good()
    spoil(run)
    found = broken_checks(run)
    assert words in found[check]


def test_a_write_without_a_quorum() -> None:
    run = runs.good()
    assert [each.check for each in decide(run).not_judged] == ["no-quorum-no-write", "pods-moved"]
    runs.fault(run, "kill", "c1/etcdlite", 6.5, 9.5)
    found = next(each for each in decide(run).results if each.check == "no-quorum-no-write")
    assert [re.search(r"sent at (\S+)", each)[1] for each in found.violations] == ["6.50", "7.50", "8.50"]
    store_stands_still(run)
    assert broken_checks(run) == {}


@pytest.mark.parametrize(
    ("name", "targets", "other", "is_left_out"),
    [
        ("kill", "", ("kill", "c1/etcdlite"), True),
        ("kill", "", ("kill", "w0"), False),  # two members should have had a leader
        ("kill", "", ("starve", "c0 c1 c2 w0 w1 lb"), True),  # starved members may elect nobody
        ("pause", "w0/kubelet", ("power-off", "w0"), True),
        ("pause", "w0/kubelet", ("power-off", "w1"), False),
        ("delay", "c2", ("delay", "c2"), True),
        ("delay", "c2", ("disk-slow", "c2"), False),
        ("drain", "w0", ("kill", "lb"), True),
    ],
)
def test_a_fault_that_another_one_prevents_is_no_violation(
    name: str, targets: str, other: tuple[str, str], is_left_out: bool
) -> None:
    run = runs.good(expect=())
    run.scenario, run.simulated = replace(run.scenario, name=GENERATED), Simulated()
    runs.fault(run, *other, 6.0, 9.0)
    runs.fault(run, name, targets, 8.0, 8.0).error = "it has failed"
    evaluation = decide(run)
    assert (len(evaluation.left_out), evaluation.violated) == (
        (1, []) if is_left_out else (0, ["injectable"])
    )


def test_a_fault_that_could_not_be_undone_is_a_failure_to_recover() -> None:
    run = runs.good(expect=())
    run.strikes[0].error = f"{NOT_UNDONE}: nft: no"
    assert decide(run).violated == ["recovered"]


def test_pods_that_were_bound_before_the_watch_began_are_judged() -> None:
    run = runs.good(expect=())
    run.bindings = []
    assert decide(run).passed
    run.bindings = [(104, "p2", "w1")]
    assert broken_checks(run) == {"bound-once": "pod p2: bound to w0, then w1"}
    run.bindings, run.service.looks = [], []
    assert "bound-once" in [each.check for each in decide(run).not_judged]


def test_a_rule_of_the_simulation_without_a_case_is_left_out() -> None:
    run = runs.good(expect=())
    run.simulated = Simulated(results=[CheckResult("idle", "", judged=0), CheckResult("busy", "", judged=3)])
    evaluation = decide(run)
    assert evaluation.passed
    assert [each.check for each in evaluation.results if each.judged is not None] == ["busy"]


@pytest.mark.parametrize("simulated", [None, Simulated()])
def test_a_fault_that_the_machine_could_not_inject_gives_no_verdict(simulated: Simulated | None) -> None:
    run = runs.good()
    run.simulated = simulated
    run.strikes[0].error = "nft: no"
    evaluation = decide(run)
    assert (evaluation.no_verdict, evaluation.violations) == (
        "partition c0 could not be injected: nft: no",
        0,
    )


def no_leader_to_kill(run: Run) -> None:
    runs.fault(run, "kill", "", 21.0, 21.0).error = "no host was leader/etcd for 20 s"


@pytest.mark.parametrize(
    ("spoil", "sample", "is_excused"),
    [
        (store_stands_still, CpuSample(4, 16, ran=0.3, waited=99.7), True),
        (no_leader_to_kill, CpuSample(4, 16, ran=0.3, waited=99.7), True),
        (service_stands_still, CpuSample(4, 16, ran=0.3, waited=99.7), True),
        (store_stands_still, CpuSample(16, 29, ran=0.3, waited=99.7), False),  # at another time
        (store_stands_still, CpuSample(4, 16, ran=10, waited=90), False),  # only busy
        (store_stands_still, CpuSample(4, 16, ran=0.001, waited=1), False),  # nobody wanted to run
        (lose_through_the_api, CpuSample(0, 30, ran=0.3, waited=99.7), False),
        (backup_is_old, CpuSample(0, 30, ran=0.3, waited=99.7), False),
    ],
)
def test_only_a_measured_lack_of_cpu_excuses_and_only_what_is_late(
    spoil: Callable[[Run], None], sample: CpuSample, is_excused: bool
) -> None:
    run = runs.good()
    spoil(run)
    run.cpu = [sample]
    evaluation = decide(run)
    assert not evaluation.passed
    assert ("only 0.3 % of the CPU" in evaluation.no_verdict) == is_excused
    assert bool(evaluation.violations) != is_excused


def test_a_scenario_that_starves_the_cluster_can_still_fail() -> None:
    run = runs.good()
    runs.fault(run, "starve", "c0 c1 c2 w0 w1 lb", 1, 20, percent=2)
    run.cpu = [CpuSample(2, 18, ran=0.3, waited=99.7)]
    was_evicted(run)
    assert decide(run).violated == ["pods-stay"]


def test_a_struck_worker_owes_no_response() -> None:
    run = runs.good()
    service_stands_still(run)
    run.strikes[0].targets = ("w0",)
    assert broken_checks(run) == {}


def test_how_long_until_each_part_was_back() -> None:
    run = runs.good()
    run.strikes[0].ended = 10.5
    parts = back(run, run.healed).parts
    assert parts["etcd writes"] == pytest.approx(0.6)
    assert parts["API writes"] == pytest.approx(0.7)
    assert parts["members agree"] == pytest.approx(0.5)
    assert parts["Deployment whole"] == pytest.approx(0.5)
    assert back(run, run.healed).all == pytest.approx(0.7)
    assert back(run, 99.0).all is None


def test_a_run_that_could_not_start_has_no_verdict() -> None:
    evaluation = decide(Run(runs.good().scenario, 1, broken="NotReady: the members"))
    assert (evaluation.no_verdict, evaluation.violations) == (
        "the run could not start: NotReady: the members",
        0,
    )
    assert not evaluation.passed


def test_a_run_that_breaks_later_or_on_a_new_simulated_cluster_is_a_violation() -> None:
    scenario = runs.good().scenario
    assert broken_checks(Run(scenario, 1, start=3.0, broken="Bug")) == {"recovered": "Bug"}
    assert broken_checks(Run(scenario, 1, broken="Bug", simulated=Simulated())) == {"recovered": "Bug"}


def test_the_longest_time_without_a_write() -> None:
    run = runs.good()
    assert decide(run).gap == pytest.approx(1.0)
    store_stands_still(run)
    assert decide(run).gap == pytest.approx(10.2)  # counted from the first fault on, at 4.9


def test_leaders_are_told_by_rising_terms() -> None:
    samples = [
        Sample(1, "a", 1, 2, 0),
        Sample(2, "b", 1, 3, 0),
        Sample(2.5, "a", 1, 2, 0),  # has not heard of it yet
        Sample(3, "b", 1, 3, 0),
        Sample(4, "b", 1, 5, 0),
    ]
    assert leaders(samples) == [Reign("a", 2, 1, 1), Reign("b", 3, 2, 3), Reign("b", 5, 4, 4)]
