"""One run of an exploration tells a wrong operator from a slow one, and waits no longer than it must."""

from __future__ import annotations

import dataclasses
import itertools
import time

import pytest

from hardway.testing.exploring import run
from hardway.testing.exploring.baseline import Baseline
from hardway.testing.exploring.plan import AtStep, AtWrite, Given
from hardway.testing.exploring.scenario import Scenario, Step
from hardway.testing.faults.rules import Fault
from hardway.testing.http import ApiError
from tests.hardway.fakeoperator import Stage
from tests.support import virtualsleep

ORDER = Step("order", lambda stage: stage.put("order"))
IDLE = Step("wait", lambda stage: None)
SCENARIO = Scenario((ORDER,), quiet=1, patience=5, confirm=20, timeout=15)
ERROR, LOSS = (AtWrite(kind, 1, "create", "things", 1) for kind in ("error", "lose"))
HELD = {"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["example.com/hold"]}


@pytest.fixture(autouse=True)
def _virtual_time():
    with virtualsleep.sleeping():
        yield


def operator(retry_after=0.1, delay=0.0, start_after=0.0):
    """Return an operator that makes a result for the order, and tries again after an error."""

    def program(stage):
        yield start_after
        stage.ask("watch")
        while True:
            yield 0
            if "order" in stage.objects and "result" not in stage.objects:
                yield delay
                if not stage.write("result"):
                    yield retry_after

    return program


def play(program, trial=None, expected=None, scenario=SCENARIO, stage=None):
    return run.play(stage or Stage(program), scenario, run.Program("operator"), trial, expected)


def learn(program=None, scenario=SCENARIO, **more):
    first = play(program or operator(), scenario=scenario)
    return run.Expected(first, Baseline([first.steps]), **more)


def with_steps(*steps):
    return dataclasses.replace(SCENARIO, steps=steps)


def story(outcome):
    return [text.strip() for _, text in outcome.timeline]


def kinds(outcome):
    return [each.kind for each in outcome.findings]


def test_the_first_run_records_each_step():
    stage = Stage(operator(delay=2.5))
    outcome = play(None, stage=stage)
    assert [sorted(each) for each in outcome.states] == [[], ["Thing order", "Thing result"]]
    assert [[each.verb for each in step] for step in outcome.requests] == [["watch"], ["create"]]
    assert story(outcome) == ["start the operator", "step 1: order", "201 create things result"]
    assert (outcome.findings, outcome.watched, outcome.reached) == ([], ["things"], False)
    assert (stage.stops, stage.tolerates_death) == (1, False)


@pytest.mark.parametrize(
    ("trial", "steps", "seconds"),
    [
        (None, [ORDER, IDLE], 1 + 1 + 1),
        (ERROR, [ORDER, IDLE, IDLE], 0.2 + 2 + 0.2 + 1),
        (AtStep("restart", 2), [ORDER, IDLE], 0.2 + 0.2 + 1 + 2),
        (AtStep("down", 1), [ORDER], 0.2 + 2),
    ],
)
def test_a_run_waits_only_briefly_after_a_step_that_has_reached_its_known_state(trial, steps, seconds):
    scenario = with_steps(*steps)
    expected = learn(scenario=scenario)
    assert expected.first.seconds == pytest.approx(3 * (len(steps) + 1), abs=0.5)
    outcome = play(operator(), trial, expected, scenario)
    assert (outcome.findings, outcome.trial, outcome.reached) == ([], trial, trial is not None)
    assert len(outcome.steps) == len(steps) + 1
    assert outcome.seconds == pytest.approx(seconds + 0.2, abs=0.3)


def test_a_fault_is_set_for_its_own_step_only():
    scenario, stage = with_steps(IDLE, ORDER), Stage(operator())
    outcome = play(None, dataclasses.replace(ERROR, step=2), learn(scenario=scenario), scenario, stage)
    assert story(outcome)[-2:] == ["500 create things result  <- answer", "201 create things result"]
    assert (stage.armed, stage.tolerates_death, outcome.recovered_after) == ([], True, None)


def test_a_run_ends_at_the_step_whose_fault_never_applied():
    scenario = with_steps(ORDER, IDLE)
    two_faults = Given(1, (Fault("lose", "create"), Fault("lose", "delete")))
    for trial in (dataclasses.replace(ERROR, nth=2), two_faults):
        outcome = play(operator(), trial, learn(scenario=scenario), scenario)
        assert (outcome.reached, outcome.findings, len(outcome.steps)) == (False, [], 2)


@pytest.mark.parametrize(("retry_after", "recovered_after"), [(4, None), (12, pytest.approx(12, abs=0.2))])
def test_an_operator_that_retries_late_is_slow_but_right(retry_after, recovered_after):
    outcome = play(operator(retry_after), ERROR, learn())
    assert (outcome.findings, outcome.recovered_after, outcome.waited) == ([], recovered_after, 0)
    assert "Thing result" in outcome.states[-1]


def test_a_finding_is_confirmed_by_one_long_wait():
    outcome = play(operator(retry_after=999), ERROR, learn())
    assert (kinds(outcome), outcome.waited, outcome.reached) == (["missing"], 20, True)
    assert story(outcome)[-1] == "the state is wrong; waiting up to 20 s for a late retry"
    again = play(operator(retry_after=999), ERROR, learn(confirmed=[outcome.noticed]))
    assert (kinds(again), again.waited) == (["missing"], 0)


def test_a_late_retry_takes_back_the_findings_that_it_cures():
    def program(stage):
        yield from itertools.takewhile(lambda _: "order" not in stage.objects, operator()(stage))
        if not stage.write("result"):
            stage.write("junk")
            yield 10
            stage.write("result")
            stage.write("late")
        yield 999

    outcome = play(program, ERROR, learn(program))
    assert [each.subject for each in outcome.noticed] == ["Thing junk", "Thing result"]
    assert [each.subject for each in outcome.findings] == ["Thing junk"]


def test_an_operator_that_replaces_its_objects_at_each_start_needs_no_confirmation():
    def program(stage):
        if "result" in stage.objects:
            stage.remove("result")
        yield from operator()(stage)

    outcome = play(program, AtStep("restart", 1), learn(program))
    assert (kinds(outcome), outcome.is_irreversible, outcome.waited) == (["replaced"], True, 0)
    assert story(outcome)[3:5] == ["the operator is killed  <- crash", "the operator starts again"]


def test_an_operator_that_is_down_misses_the_step():
    seen = []
    scenario = with_steps(*[Step("look", lambda stage: seen.append(bool(stage.processes)))] * 2, ORDER)
    expected = learn(scenario=scenario)
    late = play(operator(), AtStep("down", 1), expected, scenario)
    killed = play(operator(), AtStep("down", 2), expected, scenario)
    assert seen == [True, True, False, True, True, False]
    assert story(late)[:2] == ["step 1: look", "the operator starts late"]
    assert story(killed)[2:5] == [
        "the operator is killed  <- crash",
        "step 2: look",
        "the operator starts again",
    ]


def test_an_operator_that_writes_at_its_start_is_started_before_it_goes_down():
    def program(stage):
        stage.write("settings")
        yield from operator()(stage)

    assert "the operator is killed  <- crash" in story(play(program, AtStep("down", 1), learn(program)))


def test_a_difference_before_the_fault_makes_the_run_one_without_faults():
    def program(stage):
        stage.write("random")
        yield from operator()(stage)

    outcome = play(program, ERROR, learn())
    assert (outcome.trial, outcome.findings, len(outcome.steps)) == (None, [], 2)


def test_a_run_without_faults_waits_for_a_difference_to_pass():
    outcome = play(operator(delay=4.5), None, learn())
    assert (outcome.findings, "Thing result" in outcome.states[-1]) == ([], True)
    assert outcome.steps[-1].settled is not outcome.steps[-1].after
    assert play(operator(delay=99), None, learn()).last_step_seconds == pytest.approx(5, abs=0.3)


def test_a_run_stays_as_long_as_the_suspect_did_in_its_last_step():
    suspect = run.Outcome(ERROR, steps=[None, None], last_step_seconds=9)
    outcome = play(operator(), None, learn(suspect=suspect))
    assert (outcome.last_step_seconds, outcome.seconds) == pytest.approx((9, 10), abs=0.3)


def needs_the_operator(stage):
    if not stage.processes or stage.armed:
        raise ApiError(500, {"message": "the webhook does not respond"})


def test_a_step_that_fails_is_a_finding_unless_the_operator_is_down_for_it():
    scenario = with_steps(Step("call", needs_the_operator))
    expected = learn(scenario=scenario)
    outcome = play(operator(), ERROR, expected, scenario)
    assert (kinds(outcome), outcome.trial, outcome.timed_out) == (["failed step"], ERROR, False)
    outcome = play(operator(), AtStep("down", 1), expected, scenario)
    assert (outcome.findings, outcome.reached) == ([], False)
    with pytest.raises(ValueError, match=r"step 1 \(call\) failed"):
        play(operator(), ERROR, None, scenario)


def test_until_holds_a_step_up_to_the_timeout_and_in_a_trial_up_to_the_patience():
    scenario = with_steps(dataclasses.replace(ORDER, until=({"metadata": {"name": "result"}},)))
    expected = learn(operator(delay=10), scenario)
    assert (expected.first.findings, expected.first.timed_out) == ([], False)
    outcome = play(operator(delay=99), scenario=scenario)
    assert (kinds(outcome), outcome.timed_out) == (["never settles"], True)
    outcome = play(operator(retry_after=99), ERROR, expected, scenario)
    assert (kinds(outcome), outcome.timed_out, outcome.waited) == (["never settles"], False, 20)
    other = with_steps(
        dataclasses.replace(ORDER, until=({"metadata": {"name": "result"}, "data": {"a": 1}},))
    )
    assert "is not met by Thing result" in play(operator(), scenario=other).findings[0].text


def test_a_finalizer_is_stuck_only_if_it_outlasts_the_scenario():
    hold = Step("delete", lambda stage: stage.put("held", HELD))
    outcome = play(operator(), scenario=with_steps(hold))
    assert (kinds(outcome), outcome.last_step_seconds) == (["stuck finalizer"], pytest.approx(5, abs=0.2))
    assert (
        play(operator(), scenario=with_steps(hold, Step("free", lambda stage: stage.remove("held")))).findings
        == []
    )


def repeating(action, pause):
    def program(stage):
        stage.ask("watch")
        while True:
            action(stage)
            yield pause

    return program


@pytest.mark.parametrize(
    ("program", "finding"),
    [
        (
            repeating(lambda stage: stage.write("a"), 0),
            "endless writes: 200 writes in one step, 200 of them create",
        ),
        (repeating(lambda stage: stage.write("a"), 1), "endless writes: 15 writes"),
        (
            repeating(lambda stage: stage.put("a"), 1),
            "never settles: after the `timeout` of 15 s, objects are still changing",
        ),
        (
            operator(start_after=99),
            "never settles: after the `timeout` of 15 s, the operator has not requested any object",
        ),
    ],
)
def test_a_step_that_does_not_come_to_rest_is_a_finding(program, finding):
    (found,) = play(program).findings
    assert str(found).startswith(finding)


def test_reads_and_events_do_not_hold_a_step_up_but_a_slow_start_and_an_open_request_do():
    def polling(stage):
        stage.ask("get", status=404)
        stage.ask("create", "events", 500)

    outcome = play(repeating(polling, 0.5))
    assert (outcome.findings, story(outcome), outcome.seconds < 7) == (
        [],
        ["start the operator", "step 1: order"],
        True,
    )
    assert "403 get things" in story(play(repeating(lambda stage: stage.ask("get", status=403), 9)))
    assert play(operator(start_after=8)).seconds == pytest.approx(8 + 3 + 3, abs=0.3)
    busy = play(repeating(lambda stage: setattr(stage, "is_busy", True), 9))
    assert (busy.findings, busy.timed_out) == ([], True)


def test_an_operator_that_exits_is_restarted_five_times():
    def program(stage):
        stage.ask("watch")
        yield 0.1

    outcome = play(program, None, learn())
    assert [each.text for each in outcome.findings] == ["the operator has exited 6 times"]
    assert story(outcome).count("the operator exits with status 1") == 6


def test_no_wait_confirms_endless_writes():
    def program(stage):
        for seconds in operator()(stage):
            while stage.armed and stage.armed[0].matched:
                stage.write("result", at=time.time())
                yield 0
            yield seconds

    outcome = play(program, LOSS, learn())
    assert (kinds(outcome), outcome.waited) == (["endless writes"], 0)


def test_ctrl_c_stops_the_operator_and_its_namespace():
    def interrupt(stage):
        raise KeyboardInterrupt

    stage = Stage(operator())
    with pytest.raises(KeyboardInterrupt):
        play(None, scenario=with_steps(Step("interrupt", interrupt)), stage=stage)
    assert stage.stops == 2
