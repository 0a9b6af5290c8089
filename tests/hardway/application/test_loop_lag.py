"""On a busy machine, a run's own event loop lags. It then sends its requests late, and sees changes late."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

import pytest

from apimachinery.userfiles.nodes import Node
from componentbase import virtualtime
from hardway.application.inputs import config
from hardway.application.run.traffic import Request, Traffic
from hardway.application.verdict.verdict import FAILED, INCONCLUSIVE, PASSED, Verdict, decide
from hardway.chaos.checks.observed import Observed, Period, Requests
from tests.hardway.application.records import record
from tests.hardway.application.samples import UNSOUND, Sample

INTERVAL = 0.125  # a float holds its multiples exactly
NO_PROBE = UNSOUND["no-readiness-probe"]


class BusySender:
    """Loses one request. `lags` has the seconds for which the loop stands after the request of a moment."""

    def __init__(self, lost_at: float | None, lags: Mapping[float, float]) -> None:
        self._lost_at = lost_at
        self._lags = lags

    def interval(self, ports: int) -> float:
        return INTERVAL

    def send(self, request: Request, to: Requests, done: Callable[[bool], None]) -> None:
        clock = virtualtime.running_clock()
        now = clock.monotonic()
        done(now != self._lost_at)
        if now in self._lags:
            asyncio.get_running_loop().call_soon(clock.advance, INTERVAL + self._lags[now])


def verdict_on(sample: Sample, fault: str, lost_at: float | None, lags: Mapping[float, float]) -> Verdict:
    """The run sees a pod go at second 10, and another become ready at 20."""
    run = record(sample, fault, [], together=sample == UNSOUND["recreate"])
    run.simulated = None
    run.application.requests[0].service["spec"]["clusterIP"] = "10.32.0.5"

    async def send_requests() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(run.end):
                await Traffic(BusySender(lost_at, lags), run).run()

    virtualtime.run(send_requests())
    return decide(run)


@pytest.mark.parametrize(
    ("sample", "fault", "lost_at", "lags", "reason"),
    [
        (NO_PROBE, "rollout", 17, {17: 3}, "no-readiness-probe"),
        (NO_PROBE, "rollout", 17, {17: 1, 18.125: 1, 19.25: 1}, "no-readiness-probe"),
        (NO_PROBE, "rollout", 19, {19.25: 0.75}, "no-readiness-probe"),
        (UNSOUND["no-prestop"], "rollout", 8, {8: 2}, "no-prestop"),
        (UNSOUND["recreate"], "rollout", 8, {8: 2}, "recreate"),
        (Sample(replicas=1), "power-off", 8, {8: 2}, "one-replica"),
    ],
)
def test_a_change_that_was_seen_late_explains_a_loss(
    sample: Sample, fault: str, lost_at: float, lags: dict[float, float], reason: str
) -> None:
    verdict = verdict_on(sample, fault, lost_at, lags)
    assert ([each.cause.reason for each in verdict.findings], verdict.unjudged) == ([reason], [])


@pytest.mark.parametrize("lags", [{}, {12: 3}, {17: 1}, {18: 3}], ids=["none", "earlier", "short", "later"])
def test_no_other_lag_explains_a_loss(lags: dict[float, float]) -> None:
    assert verdict_on(NO_PROBE, "rollout", 17, lags).result == INCONCLUSIVE


@pytest.mark.parametrize(("lags", "is_noted"), [({12: 1.5, 15: 2.5}, True), ({12: 0.5}, False), ({}, False)])
def test_a_run_says_for_how_long_it_did_not_look(lags: dict[float, float], is_noted: bool) -> None:
    verdict = verdict_on(Sample(), "rollout", None, lags)
    assert verdict.result == PASSED
    assert ["sent no request for 2.5 s" in note.text for note in verdict.notes] == [True] * is_noted


def test_a_lag_before_the_scenario_gets_no_note() -> None:
    run = record(Sample(), "rollout", [])
    run.application.loop_lags.append(Period(run.start - 5, run.start - 1))
    assert decide(run).notes == []


def test_only_the_rest_of_a_begun_lag_counts() -> None:
    assert Observed(loop_lags=[Period(10, 14)]).lag_after(13, 0.5) == 1


@pytest.mark.parametrize(
    ("lost", "lags", "result"),
    [
        ([12, 13, 14], [], PASSED),
        ([12, 13, 14], [Period(14.125, 15.875)], PASSED),
        ([12, 13, 14], [Period(14.125, 16)], INCONCLUSIVE),
        ([13, 14, 15], [Period(10.5, 12.875)], INCONCLUSIVE),
        ([12, 13, 16, 17], [Period(13.125, 15.875)], INCONCLUSIVE),
        ([12, 14, 15.5], [Period(12.125, 13.875), Period(17, 18)], INCONCLUSIVE),
        ([], [Period(12, 17)], INCONCLUSIVE),
        ([12, 13, 14], [Period(40, 43)], PASSED),
        ([12, 13, 14], [Period(second, second + 0.5) for second in range(15, 25)], PASSED),
        ([12, 13, 14], [Period(-9, -1)], PASSED),
        ([12, 14, 16], [Period(16.125, 19)], FAILED),
    ],
    ids=[
        "no lag",
        "within the limit",
        "at the end",
        "at the start",
        "in the middle",
        "inside it and after it",
        "instead of the outage",
        "far from it",
        "short lags",
        "before the run",
        "too long anyway",
    ],
)
def test_a_lag_cannot_hide_that_an_outage_is_too_long(
    lost: list[float], lags: list[Period], result: str
) -> None:
    run = record(Sample(replicas=1), "drain", lost)
    run.application.loop_lags = lags
    four_seconds = config.load(Node.of({"outages": [{"object": "Service web", "upTo": "4s"}]}))
    verdict = decide(run, four_seconds)
    assert verdict.result == result
    assert ["`upTo`" in each.text for each in verdict.unjudged] == [True] * (result == INCONCLUSIVE)
