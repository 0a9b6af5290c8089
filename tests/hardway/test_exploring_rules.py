"""The pure parts of exploring: scenarios and the choice of trials."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree

import pytest

from hardway.testing.exploring import plan, reports, scenario, search
from hardway.testing.exploring.run import Outcome
from hardway.testing.faults.rules import Request

STEP = "- apply: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}\n"


def test_each_write_gets_the_faults_that_it_can_meet() -> None:
    requests = [
        Request("create", resource="secrets", status=409),
        Request("create", resource="secrets", status=201),
        Request("create", resource="events", status=201),
        Request("delete", resource="pods", status=200, dry_run=True),
        Request("update", resource="pods", subresource="status", status=200, conditional=True),
    ]
    found = plan.trials([[Request("watch", resource="pods", status=200)], requests], plan.KINDS)
    assert [str(each) for each in found] == [
        *("kill:1:create:secrets:1", "lose:1:create:secrets:1", "error:1:create:secrets:2"),
        *(f"{kind}:1:update:pods/status:1" for kind in plan.AT_WRITES),
        "down:1",
        "restart:1",
    ]
    assert [plan.named(str(each), [], 1) for each in found] == found
    assert {*plan.choose(found, 2, 7)} < {*plan.choose(found, 5, 7)} != {*plan.choose(found, 5, 8)}


@pytest.mark.parametrize(
    "name",
    [
        "",
        "lose:2:create:pods:1",
        "lose:1:get:pods:1",
        "lose:1:create:pods:0",
        "given:1",
        "down:0",
        "restart:2",
        "down:1:create:pods:1",
    ],
)
def test_an_unknown_trial_is_refused(name: str) -> None:
    with pytest.raises(ValueError, match="not a trial of this scenario"):
        plan.named(name, [], 1)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_scenario_as_people_save_it(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "mein Ordner").mkdir()
    (tmp_path / "mein Ordner" / "ä.yaml").write_text(STEP.partition(": ")[2])
    text = "---\nignore:\nwithout: job\ninstall: mein Ordner\n"
    text += f"steps:\n{STEP}- delete: [mein Ordner/ä.yaml]\n---\n"
    (tmp_path / "s.yaml").write_text(text, encoding=encoding, newline="\r\n")
    found = scenario.read(str(tmp_path / "s.yaml"))
    assert [each.title for each in found.steps] == ["apply ConfigMap a", "delete ConfigMap a"]
    assert (found.ignore, found.without, len(found.install)) == ((), ("job",), 1)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("\n", "but found 0"),
        ("steps: [\n", "line"),
        (STEP, "must be a mapping"),
        ("steps: []\n", "no steps"),
        (f"step:\n{STEP}", "unknown field 'step'"),
        (f"steps:\n{STEP}steps:\n{STEP}", "steps"),
        (f"steps:\n{STEP}  delete: a.yaml\n", "step 1: it needs exactly one of"),
        (f"steps:\n{STEP}  faults: {{do: drop}}\n", "step 1: do is 'drop'"),
        (f"steps:\n{STEP}- delete: {{apiVersion: v1, kind: Pod, name: a}}\n", "step 2: .*metadata.name"),
        ("steps:\n- apply: {kind: List}\n", "step 1: .*List"),
        ("steps:\n- apply: 5\n", "step 1: .*not int"),
        ("steps:\n- simulate: {redy: false}\n", "unknown field 'redy'"),
        (f"quiet: 2s\nsteps:\n{STEP}", "quiet: '2s' is not a number of seconds"),
        (f"level: all\nsteps:\n{STEP}", "level: 'all' is not one of"),
        (f"ignore: [{{a: b}}]\nsteps:\n{STEP}", "ignore: .* is not a string"),
    ],
)
def test_a_bad_scenario_is_named(text: str, said: str) -> None:
    with pytest.raises(ValueError, match=f"^the scenario: .*{said}"):
        scenario.read(text)


def test_a_log_stays_text_in_junit() -> None:
    made = reports.junit("<a>.yaml", "it died\n\x1b[31m]]> & <b>", str)
    assert ElementTree.fromstring(made).findtext(".//error") == "it died\n\ufffd[31m]]> & <b>"


WRITE, DOWN, GIVEN = plan.AtWrite("lose", 1, "create", "pods", 1), plan.AtStep("down", 1), plan.Given(1, ())


@pytest.mark.parametrize(
    ("trials", "budget", "problem"),
    [
        ([(WRITE, True), (WRITE, False)], 5, ""),
        ([(WRITE, False), (DOWN, True)], 5, "a fault never matched"),
        ([(WRITE, True), (GIVEN, False)], 5, "a fault never matched"),
        ([(DOWN, True)], 5, ""),
        ([], 5, "the operator did not make any write to which these faults apply"),
        ([], 0, ""),
    ],
)
def test_an_exploration_whose_faults_did_not_apply_is_inconclusive(
    trials: list[tuple[plan.Trial, bool]], budget: int, problem: str
) -> None:
    outcomes = [Outcome(trial, reached=reached) for trial, reached in trials]
    assert search._unmatched(outcomes, budget).partition(":")[0] == problem
