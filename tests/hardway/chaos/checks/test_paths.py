"""A gap between two workers' pods is charged to a fault that touches their path, or else to the test bed."""

from __future__ import annotations

import contextlib
import socket
from dataclasses import replace

import pytest

from componentbase import virtualtime
from hardway.application.verdict import verdict
from hardway.chaos.checks import paths
from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.record import NOT_UNDONE, PathGap
from hardway.chaos.real.paths import Mesh
from tests.hardway.application.records import record
from tests.hardway.application.samples import Sample
from tests.hardway.chaos import runs


def gap(start: float, end: float, ends: tuple[str, str] = runs.WORKERS) -> PathGap:
    count = round((end - start) / paths.PROBE_INTERVAL)
    return PathGap(*ends, "IPv4", [start + number * paths.PROBE_INTERVAL for number in range(count)])


@pytest.mark.parametrize(
    ("fault", "targets", "values", "lost", "is_test_beds"),
    [
        ("power-off", "c2", {}, gap(10, 58), True),
        ("power-off", "c2", {}, gap(10, 12), False),
        ("power-off", "c2", {}, gap(10, 12.25), True),
        ("power-off", "c2", {}, gap(-9, 1), False),  # before the schedule
        ("power-off", "c2", {}, PathGap("w0", "w1", "IPv4", [10, 70]), False),  # Ctrl-Z
        ("power-off", "w1", {}, gap(10, 90), False),
        ("power-off", "w1", {}, gap(5, 90), True),
        ("power-off", "w1", {}, gap(60, 90), True),
        ("kill", "w0", {}, gap(10, 30), True),
        ("partition", "w0", {}, gap(10, 31), False),
        ("partition", "w0", {}, gap(10, 50), True),
        ("partition", "w0", {"from": "controllers"}, gap(10, 30), True),
        ("partition", "w0 w1", {}, gap(10, 30), True),
        ("partition", "w0 w1", {"sides": "apart"}, gap(10, 30), False),
        ("loss", "w1", {"percent": 99}, gap(10, 30), False),
        ("delay", "w1", {}, gap(10, 30), False),
        ("delay", "c0", {}, gap(10, 30), True),
    ],
)
def test_whose_gap_it_is(fault: str, targets: str, values: dict, lost: PathGap, is_test_beds: bool) -> None:
    run = replace(runs.quiet(), start=1.0)
    runs.fault(run, fault, targets, 10, 30, **values)
    run.path_gaps.append(lost)
    assert bool(paths.why_testbed_failed(run)) is is_test_beds


@pytest.mark.parametrize(
    ("second", "ending"),
    [(("w1", "w0"), "affected that path"), (("w0", "w2"), "that path (2 pairs of workers had such a gap)")],
)
def test_the_pairs_with_a_gap_are_counted_if_there_are_several(second: tuple[str, str], ending: str) -> None:
    run = replace(runs.quiet(), start=1.0, workers=("w0", "w1", "w2"))
    run.path_gaps += [gap(10, 20), gap(10, 20, second)]
    assert paths.why_testbed_failed(run).endswith(ending)


def test_a_fault_that_could_not_be_undone_explains_the_rest() -> None:
    run = replace(runs.quiet(), start=1.0)
    runs.fault(run, "partition", "w0", 10, 30).error = NOT_UNDONE
    run.path_gaps.append(gap(10, 299))
    assert paths.why_testbed_failed(run) == ""


def test_a_gap_excuses_a_late_recovery_but_no_lost_write() -> None:
    run = runs.good()
    run.lacking = "the Service does not respond on w0"
    assert decide(run).violated == ["recovered"]
    run.path_gaps.append(gap(10.5, 28.5))
    assert decide(run).violated == []
    assert decide(run).no_verdict.startswith(
        "the test bed failed: a pod on w0 could not reach a pod on w1 over IPv4 for 18.0 s, from second 10.0"
    )
    run.stored["w0-k0"] = 0
    assert decide(run).violated == ["acknowledged"]


def test_a_gap_is_never_charged_to_the_application() -> None:
    run = record(Sample(pre_stop=0), "rollout", [10.2])
    assert verdict.decide(run).result == verdict.FAILED
    run.path_gaps.append(gap(10, 20, run.workers))
    decided = verdict.decide(run)
    assert decided.result == verdict.INCONCLUSIVE
    assert [remark.text.partition(",")[0] for remark in decided.unjudged] == ["The test bed failed"]


def test_lost_datagrams_in_a_row_are_one_gap() -> None:
    def bound(*, is_deaf: bool) -> socket.socket:
        made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        made.bind(("127.0.0.1", 0))
        if is_deaf:
            made.connect(made.getsockname())
        return made

    async def scenario() -> None:
        with contextlib.closing(Mesh("IPv4", gaps)) as mesh:
            mesh.attach("w0", bound(is_deaf=False))
            for is_deaf in (False, True, True, False, True):
                mesh.attach("w1", bound(is_deaf=is_deaf))
                await mesh.probe()

    gaps: list[PathGap] = []
    virtualtime.run(scenario())
    assert [(each.source, len(each.lost)) for each in gaps] == [("w0", 2), ("w0", 1)]
