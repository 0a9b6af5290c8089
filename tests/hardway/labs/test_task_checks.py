"""The checks of closing tasks that read files of the cluster's state folder."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy.plan.state import State
from hardway.labs.check import commands, tasks

BOTH = "expect: [a, b]"
PASSED = "0 violations in 1 scenario"


@pytest.mark.parametrize(
    ("scenario", "result", "edited_at", "problem"),
    [
        (BOTH, PASSED, 1, None),
        ("expect: [a]  # b", PASSED, 1, "your scenario does not expect b"),
        (BOTH, f"  NOT JUDGED  a: no quorum was lost\n{PASSED}", 1, "a was not judged"),
        (BOTH, f"mine\nsimulated: 40 s\n{PASSED}", 1, "the last run did not produce a verdict"),
        (BOTH, PASSED, 3, "mine.yaml was changed after its last run"),
        ("expect: [", PASSED, 1, "the scenario or its result cannot be read"),
    ],
)
def test_a_scenario_must_have_tested_each_expectation(
    tmp_path: Path, scenario: str, result: str, edited_at: int, problem: str | None
) -> None:
    (tmp_path / "pki").mkdir()
    for name, text, time in (("mine.yaml", scenario, edited_at), ("mine.result", result, 2)):
        (tmp_path / "pki" / name).write_text(text)
        os.utime(tmp_path / "pki" / name, (time, time))
    work = Mock(**{"plan.state": State("lab", tmp_path)})
    found = [each.text[: len(problem or "")] for each in tasks.scenario_tests(work, "mine", "a", "b") if each]
    assert found == ([problem] if problem else [])


def audit_event(
    second: int, verb: str, name: str, user: str = "admin", code: int = 200, uri: str = "/"
) -> str:
    event = {
        "requestURI": uri,
        "verb": verb,
        "user": {"username": user},
        "objectRef": {"resource": "pods", "name": name},
        "responseStatus": {"code": code},
        "requestReceivedTimestamp": f"1970-01-01T00:00:{second:02}.000000Z",
    }
    return json.dumps(event, separators=(",", ":"))


def test_the_last_write_is_the_last_successful_one_of_a_user(tmp_path: Path) -> None:
    events = [
        audit_event(2, "patch", "a"),
        audit_event(1, "create", "a"),
        audit_event(3, "patch", "b"),
        audit_event(4, "patch", "a", user="system:kube-scheduler"),
        audit_event(5, "patch", "a", code=422),
        audit_event(6, "patch", "a", uri="/?dryRun=All"),
    ]
    (logs := tmp_path / "hosts/controller-0/var-log").mkdir(parents=True)
    (logs / "audit.log").write_text("\n".join(events))
    calls = "last_write 'create|patch' pods a; last_write patch pods; last_write delete pods"
    script = f"HARDWAY_STATE=$1\n{commands.FUNCTIONS}\n{calls}"
    output = subprocess.check_output(["bash", "-c", script, "bash", tmp_path], text=True)
    assert output.split() == ["2000000000", "3000000000", "0"]
