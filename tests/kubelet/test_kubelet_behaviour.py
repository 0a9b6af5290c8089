"""Annotations that define the behaviour of simulated pods."""

from __future__ import annotations

import json

import pytest

from kubelet.pods.behaviour import Behaviour, Exit, Result, behaviour, faults, hook_seconds, of_container

D = "simulate.hardway.dev"


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({}, Behaviour()),
        ({"example.com/ready": "false"}, Behaviour()),
        ({f"{D}/ready": "false", f"{D}/run": "false"}, Behaviour(ready=False, run=False)),
        ({f"{D}/ready": "false", f"web.{D}/ready": "true"}, Behaviour(ready=True)),
        ({f"{D}/ready": "false", f"side.{D}/ready": "true"}, Behaviour(ready=False)),
        ({f"{D}/exit": "3"}, Behaviour(exit=Exit(3))),
        ({f"{D}/exit": "OOMKilled"}, Behaviour(exit=Exit(137, "OOMKilled"))),
        ({f"{D}/exit": "soon", f"{D}/logs": "a"}, Behaviour(logs="a")),
    ],
)
def test_annotations_become_behaviour(annotations: dict[str, str], expected: Behaviour) -> None:
    assert behaviour("web", annotations) == expected


def test_a_pod_takes_priority_over_its_namespace() -> None:
    namespace = {f"web.{D}/ready": "false", f"{D}/logs": "all"}
    assert behaviour("web", namespace, {f"{D}/ready": "true"}) == Behaviour(ready=True, logs="all")


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("cat /version", Result("1.2\n")),
        ("pg_dump --all x", Result(code=2)),
        ("pg_dump", Result("plain")),
        ("sh -c a b c", Result("ends", "said", 1)),
        ("sh -c ab", None),
        ("sh -c a c b", None),
        ("cat", None),
    ],
)
def test_commands_have_the_results_that_are_given(command: str, expected: Result | None) -> None:
    given = {
        "cat /version": "1.2\n",
        "pg_dump *": 2,
        "pg_dump": "plain",
        "sh -c a*b*c": {"stdout": "ends", "stderr": "said", "code": 1},
    }
    result = behaviour("web", {f"{D}/exec": json.dumps(given)}).result(command.split())
    if expected is None:
        assert result.code == 127
        assert command in result.stderr
    else:
        assert result == expected


@pytest.mark.parametrize(
    ("word", "text", "fault"),
    [
        ("redy", "true", "must be one of run, pull, ready"),
        ("ready", "yes", "neither true nor false"),
        ("exit", "256", "neither an exit code"),
        ("exit", "-1", "neither an exit code"),
        ("start-seconds", "5s", "no number of seconds"),
        ("stop-seconds", "nan", "no number of seconds"),
        ("run-seconds", "-1", "no number of seconds"),
        ("times", "1.5", "no whole number"),
        ("exec", "ls", "no JSON object"),
        ("exec", "7", "no JSON object"),
        ("exec", '{"ls": {"out": "x"}}', "'ls'"),
        ("exec", '{"ls": {"code": "x"}}', "'ls'"),
        ("exec", '{"ls": null}', "'ls'"),
    ],
)
def test_faults_are_named(word: str, text: str, fault: str) -> None:
    (message,) = faults({f"{D}/{word}": text, "example.com/ready": "x"})
    assert f"{D}/{word}" in message
    assert fault in message


@pytest.mark.parametrize(
    ("name", "settings", "codes"),
    [
        ("init", {}, [0, 0]),
        ("init", {"exit": "1", "times": "1"}, [1, 0]),
        ("sidecar", {}, [None, None]),
        ("web", {"run-seconds": "0"}, [0, 0]),
        ("web", {"exit": "1", "times": "1"}, [1, None]),
    ],
)
def test_the_exits_of_the_first_two_runs(
    name: str, settings: dict[str, str], codes: list[int | None]
) -> None:
    metadata = {"annotations": {f"{D}/{word}": text for word, text in settings.items()}}
    spec = {"initContainers": [{"name": "init"}, {"name": "sidecar", "restartPolicy": "Always"}]}
    found = of_container({"metadata": metadata, "spec": spec}, name)
    exits = [found.in_run(restarts).exit for restarts in (0, 1)]
    assert [each and each.code for each in exits] == codes


@pytest.mark.parametrize(
    ("command", "seconds"),
    [
        (["/bin/sleep", "5"], 5),
        (["sh", "-c", "sleep 0.5; nginx -s quit && sleep 1m"], 60.5),
        (["sh", "-c", "usleep 500; drain --sleep 3; sleep $TIME"], 0),
    ],
)
def test_a_hook_takes_the_time_of_its_sleeps(command: list[str], seconds: float) -> None:
    assert hook_seconds({"exec": {"command": command}}) == seconds


def test_some_words_concern_a_whole_pod() -> None:
    given = {f"web.{D}/pull": "not found"}
    assert behaviour("web", given) == Behaviour()
    (message,) = faults(given)
    assert "concerns a whole pod" in message


def test_what_can_be_followed_has_no_faults() -> None:
    good = {"run": "true", "pull": "x", "ready": "true", "exit": "0", "evict": "x", "logs": "", "exec": "{}"}
    assert list(faults({f"{D}/{word}": text for word, text in good.items()})) == []
