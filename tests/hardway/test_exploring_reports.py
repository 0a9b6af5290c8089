"""What `hardway explore` prints and writes, and how it reads a scenario."""

from __future__ import annotations

import sys
from pathlib import Path
from unittest.mock import Mock, call
from xml.etree import ElementTree

import pytest

from hardway.testing import commands
from hardway.testing.exploring import plan, reports, scenario
from hardway.testing.exploring.run import Outcome
from hardway.testing.exploring.search import Exploration, explore
from hardway.testing.exploring.state import Finding
from hardway.testing.faults.rules import Fault, Request

TRIAL, LEAK = plan.AtStep("down", 1), Finding("leak", "a stays", "a")
FIRST, PASSED, MISSED = Outcome(None, seconds=2), Outcome(TRIAL, reached=True), Outcome(TRIAL)
SLOW, FAILED = Outcome(TRIAL, reached=True, recovered_after=61), Outcome(TRIAL, reached=True, findings=[LEAK])
MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}
OPERATORS = Path(__file__).with_name("operators")


def test_each_run_gets_a_line():
    assert [" ".join(reports.line(each).split()) for each in (FIRST, PASSED, MISSED, SLOW, FAILED)] == [
        *("ok no fault (2.0 s)", "ok down:1 (0.0 s)", "not reached down:1 (0.0 s)"),
        *("ok down:1 (recovered after 61 s)", "leak down:1 (0.0 s)"),
    ]


@pytest.mark.parametrize(
    ("outcome", "first_lines"),
    [
        (
            FAILED,
            [
                "When the operator is down during step 1:",
                "  leak: a stays",
                "This finding was not confirmed with a longer wait.",
            ],
        ),
        (
            Outcome(TRIAL, waited=75),
            ["When the operator is down during step 1:", "It did not recover in another 75 s."],
        ),
        (
            Outcome(TRIAL, findings=[Finding("replaced", "a")]),
            ["When the operator is down during step 1:", "  replaced: a"],
        ),
        (FIRST, ["Without a fault:"]),
    ],
)
def test_a_failure_says_how_certain_it_is(outcome, first_lines):
    rest = ["Timeline, in seconds:", "To reproduce:", f"  {outcome.trial}"]
    assert reports.failure(outcome, str).splitlines() == first_lines + rest


def test_a_long_time_line_keeps_its_ends_and_its_faults():
    def lines(*texts):
        outcome = Outcome(None, timeline=[(0, text) for text in texts], missing_rules=["get pods"], log="bye")
        return [
            " ".join(each.split()).removeprefix("0.00 ")
            for each in reports.failure(outcome, str).splitlines()[2:-2]
        ]

    numbers = [str(number) for number in range(50)]
    assert lines("a", "a", "b") == [
        "a (2 times)",
        "b",
        "Missing rules:",
        "get pods",
        "The end of the operator's log:",
        "bye",
    ]
    assert lines(*numbers)[:50] == numbers
    assert lines(*numbers, "x")[39:42] == ["39", "(1 more)", "41"]
    assert lines(*numbers[:41], "x  <- lose", *numbers[40:])[40:43] == [
        "(2 more, among them:)",
        "x <- lose",
        "40",
    ]


def test_the_summary_counts_the_runs_and_names_the_slow_ones():
    found = Exploration(
        FIRST,
        [PASSED, MISSED, SLOW, Outcome(TRIAL, reached=True, findings=[LEAK], recovered_after=1)],
        9,
        variables=["a: b"],
    )
    variables, failure, slow, summary = reports.text(found, str).split("\n\n")
    assert variables.endswith("\n  a: b")
    assert "leak: a stays" in failure
    assert slow == "Slow, but correct: down:1 recovered after 61 s."
    assert summary == "Tried 4 of 9 faults. Runs with findings: 1. Faults that were not reached: 1."
    assert (found.code, found.findings) == (1, [LEAK])
    passed = Exploration(FIRST, [PASSED], 1)
    assert (passed.code, reports.text(passed, str)) == (0, "Tried 1 of 1 faults. Runs with findings: 0.")
    inconclusive = Exploration(FIRST, [FAILED], problem="they differ")
    assert (inconclusive.code, inconclusive.failed) == (2, [])
    assert reports.text(inconclusive, str).startswith("Inconclusive: they differ\n")


@pytest.mark.parametrize(
    ("problem", "results", "counts"),
    [
        ("", [[], [], ["skipped"], ["failure"]], ["4", "1", "0", "1"]),
        ("they differ", [["error"]], ["1", "0", "1", "0"]),
    ],
)
def test_junit_has_a_case_for_each_run(problem, results, counts):
    (suite,) = ElementTree.fromstring(
        reports.junit("s", Exploration(FIRST, [PASSED, MISSED, FAILED], problem=problem), str)
    )
    assert [[child.tag for child in case] for case in suite] == results
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == counts
    assert all("time" in case.attrib for case in suite)


def test_each_action_of_a_step_reaches_the_namespace():
    ready, namespace = MAP | {"status": {"ready": True}}, Mock()
    steps = [
        {"apply": [MAP, ready]},
        {"patch": MAP},
        {"status": ready},
        {"delete": MAP},
        {"simulate": {"ready": False}},
    ]
    for step in scenario.read({"steps": [*steps, lambda given: given.own()]}).steps:
        step.act(namespace)
    assert namespace.mock_calls == [
        *(call.apply(MAP), call.apply(ready), call.patch(MAP, MAP), call.set_status(ready, {"ready": True})),
        *(call.delete(MAP), call.simulate(ready=False), call.own()),
    ]


@pytest.mark.parametrize(
    ("settings", "patience", "timeout"),
    [
        ({}, 10, 60),
        ({"quiet": 30}, 30, 90),
        ({"patience": 3600, "timeout": 0.5}, 3600, 0.5),
        ({"level": "api", "account": "a", "nodes": 2}, 10, 60),
    ],
)
def test_patience_and_timeout_grow_with_the_quiet_time(settings, patience, timeout):
    found = scenario.read({"steps": {"apply": MAP, "faults": [{"do": "lose"}]}, **settings})
    assert (found.patience, found.timeout, found.steps[0].faults) == (patience, timeout, (Fault("lose"),))


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"quiet": 0}, "greater than 0"),
        ({"timeout": 3601}, "at most 3600"),
        ({"level": "api", "without": "job"}, "no controllers run"),
        ({"account": ["a"]}, "is not a string"),
        ({"steps": {"status": [MAP | {"status": {}}, MAP]}}, "an object has no status"),
        ({"install": MAP | {"metadata": {}}}, "an object needs"),
        ({"install": MAP | {"kind": ""}}, "install: "),
        ({"install": MAP | {"apiVersion": ""}}, "install: "),
    ],
)
def test_a_wrong_setting_is_refused(settings, problem):
    with pytest.raises(ValueError, match=problem):
        scenario.read({"steps": {"apply": MAP}, **settings})


@pytest.mark.parametrize(
    "options", [{"faults": []}, {"faults": ["lose", "drop"]}, {"budget": -1}, {"only": "down:2"}]
)
def test_wrong_options_are_refused_before_anything_starts(options):
    with pytest.raises(ValueError, match=r"faults must be|the budget is|not a trial"):
        explore([], {"level": "api", "steps": {"apply": MAP}}, **options)


@pytest.mark.parametrize(
    ("kind", "fault"),
    [
        ("kill", Fault("crash", "create", "pods", skip=1)),
        ("conflict", Fault("answer", "create", "pods", skip=1, status=409)),
        ("stale", Fault("hold", "create", "pods", skip=1, seconds=7)),
    ],
)
def test_a_trial_sets_its_fault_at_the_named_write(kind, fault):
    assert plan.named(f"{kind}:0:create:pods:2", [], 1).faults(7) == [fault]
    assert plan.named(f"{kind}:0:create:pods:2", [], 1).title.endswith("create 2 of pods at the start")


def test_a_given_hold_gets_a_default_time_and_an_operator_without_writes_no_trials():
    given = plan.Given(1, (Fault("hold"), Fault("hold", seconds=1), Fault("lose")))
    assert [each.seconds for each in plan.named("given:1", [plan.Given(2, ()), given], 2).faults(7)] == [
        7,
        1,
        None,
    ]
    assert plan.trials([[], [Request("get", resource="pods", status=200)]], plan.KINDS) == []
    writes = [Request("create", resource="pods", status=200)]
    assert [*map(str, plan.trials([[], writes, writes], ["down", "kill"]))] == [
        *("kill:1:create:pods:1", "down:1", "kill:2:create:pods:1", "down:2")
    ]


ORDER = "{apiVersion: example.com/v1, kind: Order, metadata: {name: one}"
ONE_ORDER = f"""
level: api
install: {OPERATORS}/crd.yaml
quiet: 0.2
patience: 0.6
confirm: 0.1
steps:
- apply: {ORDER}, spec: {{item: tea}}}}
  until: {ORDER}, status: {{phase: Ready}}}}
"""


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_command_finds_a_duplicate_after_a_lost_response(tmp_path, capsys):
    (tmp_path / "s.yaml").write_text(ONE_ORDER)
    options = ["--faults=lose", "--stop", "--roles", f"--junit={tmp_path}/new/junit.xml"]
    operator = [sys.executable, str(OPERATORS / "duplicate.py")]
    code = commands.main(["explore", str(tmp_path / "s.yaml"), *options, "--", *operator])
    output = capsys.readouterr().out
    assert code == 1, output
    assert [line.split()[:2] for line in output.splitlines()[:2]] == [
        ["ok", "no"],
        ["duplicate", "lose:1:create:configmaps:1"],
    ]
    assert "duplicate: 2 of ConfigMap one-*, not 1" in output
    assert "Tried 1 of 2 faults. Runs with findings: 1." in output
    assert "--only=lose:1:create:configmaps:1 -- " in output
    assert 'resources: ["configmaps"], verbs: ["create"]' in output
    (suite,) = ElementTree.parse(tmp_path / "new" / "junit.xml").getroot()
    assert (suite.get("tests"), suite.get("failures")) == ("2", "1")


def test_a_bad_scenario_is_inconclusive_and_fails_in_junit_too(tmp_path, capsys):
    (tmp_path / "s.yaml").write_text("steps: []")
    assert (
        commands.main(["explore", str(tmp_path / "s.yaml"), f"--junit={tmp_path}/junit.xml", "--", "true"])
        == 2
    )
    assert "it has no steps" in capsys.readouterr().err
    assert "it has no steps" in ElementTree.parse(tmp_path / "junit.xml").findtext(".//error")
