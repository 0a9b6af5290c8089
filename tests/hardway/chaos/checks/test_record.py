"""The facts that are derived from the record of a run."""

from __future__ import annotations

from dataclasses import replace

import pytest

from hardway.chaos.checks import cpu
from hardway.chaos.checks.deployments import Look
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.journal import KEPT, Journal, Write
from hardway.chaos.checks.observed import NEVER, Membership, Period, PodHistory, join_outages, overlaps
from hardway.chaos.checks.record import NOT_UNDONE, CpuSample, Sample, Simulated, leaders
from tests.hardway.application.cases import Case
from tests.hardway.chaos import runs


@pytest.mark.parametrize(
    ("simulated", "has_fault", "expected"),
    [
        (None, True, True),
        (Simulated(), True, True),
        (Simulated(cut_short=True), True, False),
        (None, False, False),
    ],
)
def test_only_a_complete_run_with_a_fault_has_a_recovery_time(simulated, has_fault, expected):
    run = replace(runs.good() if has_fault else runs.quiet(), simulated=simulated)
    assert run.measures_recovery == expected


@pytest.mark.parametrize(("error", "end"), [("", 10), ("no luck", 10), (f"{NOT_UNDONE}: no luck", 300)])
def test_a_fault_that_was_not_undone_lasts_until_the_end(error, end):
    run = runs.quiet()
    strike = runs.fault(run, "pause", "c0", 5, 10)
    strike.error = error
    assert (run.lasted(strike).start, run.lasted(strike).end) == (5, end)


def test_the_replay_of_a_file_and_its_events():
    run = runs.quiet()
    run.scenario = replace(run.scenario, file="a b.yaml")
    runs.fault(run, "pause", "c0", 5, 10)
    assert (run.replay, run.events()) == ("hardway chaos run 'a b.yaml' --seed 1", [(5, "pause c0 --for 5s")])


def test_a_failed_request_counts_when_it_returned_or_else_when_it_was_sent():
    run = runs.quiet()
    unknown = replace(runs.put(1), response=None, returned=None)
    run.etcd.calls.extend([*runs.refused_puts(3, 4), unknown, runs.put(5)])
    assert (run.etcd_failed(), run.etcd_acknowledged(), run.etcd_attempts()) == ([1, 3.1], [5.1], [1, 3, 5])


@pytest.mark.parametrize(
    ("ready", "pods", "expected"), [(3, "abc", True), (2, "abc", False), (3, "ab", False), (3, None, False)]
)
def test_a_deployment_is_whole_if_its_status_and_its_pods_agree(ready, pods, expected):
    assert runs.quiet().is_whole(Look(0, ready, pods and dict.fromkeys(pods, "w0"))) == expected


def test_a_stale_leader_does_not_interrupt_a_later_term():
    reports = [
        ("c0", 1, 1),
        ("c0", 1, 1),
        ("c1", 1, 2),
        ("c0", 1, 1),
        ("c2", 0, 2),
        ("c1", 1, 2),
        ("c1", 1, 3),
    ]
    found = leaders([Sample(at, *report, 0) for at, report in enumerate(reports)])
    assert [(each.host, each.term, each.start, each.end) for each in found] == [
        ("c0", 1, 0, 1),
        ("c1", 2, 2, 5),
        ("c1", 3, 6, 6),
    ]


def test_outages_at_most_two_seconds_apart_are_one():
    assert join_outages([Period(7, 8), Period(0, 5), Period(1, 2), Period(10.5, 11)]) == [
        Period(0, 8),
        Period(10.5, 11),
    ]


def test_a_period_includes_its_start_but_not_its_end():
    assert [overlaps([Period(1, 2)], at, at) for at in (0.9, 1, 1.9, 2)] == [False, True, True, False]


@pytest.mark.parametrize(
    ("in_slice", "deleted", "expected"),
    [
        (Period(7, 23), NEVER, [Period(10, 20)]),
        (Period(13, 17), NEVER, [Period(10, 20)]),
        (Period(6.9, 23.1), NEVER, [Period(6.9, 23.1)]),
        (Period(10, 20), 15, [Period(10, 15)]),
        (Period(10, 20), 10, []),
    ],
)
def test_an_endpoint_takes_the_times_of_a_pod_change_within_three_seconds(in_slice, deleted, expected):
    case = Case()
    history = PodHistory(
        case.ref,
        case.old.pod,
        0,
        [Period(10, 20)],
        deleted,
        services={case.service_ref: Membership([], [in_slice])},
    )
    assert history.ready_behind(case.service_ref) == expected


def test_the_version_of_an_object_and_of_a_service_at_a_time():
    case = Case().then(began=10).set("workload.spec.replicas", 3).then(began=20).remove("Deployment")
    assert [case.observed.object_at(case.ref, at)["spec"]["replicas"] for at in (9.9, 10, 25)] == [2, 3, 3]
    case.port.earlier = [case.port.versions[0]._replace(until=10, target_port=1)]
    assert [case.port.version_at(at).target_port for at in (9.9, 10)] == [1, "http"]
    assert case.then("rollback").observed.newest.began == 20


@pytest.mark.parametrize(
    ("starved_until", "interval_end", "explains"),
    [(10, 100, True), (9.9, 100, False), (2, 4, True), (1.9, 4, False), (5, 0, False)],
)
def test_starvation_explains_a_delay_if_it_lasts_ten_seconds_or_half_the_time(
    starved_until, interval_end, explains
):
    run = replace(runs.quiet(), cpu=[CpuSample(0, starved_until, 0, starved_until)])
    assert bool(cpu.shortage(run, Interval(0, interval_end))) == explains


def test_a_full_journal_keeps_the_result_of_its_oldest_writes():
    kept, deleted = ({"metadata": {"uid": uid}} for uid in "ab")
    journal = Journal({"b": deleted})
    for write in (
        Write(0, 1, None, kept, ""),
        Write(0, 2, deleted, None, ""),
        *[Write(0, 3, kept, kept, "")] * KEPT,
    ):
        journal.add_write(write)
    assert (journal.initial, journal.writes[0].revision) == ({"a": kept}, 3)
