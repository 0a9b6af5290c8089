"""What `lab check` of an exercise prints and records, for a made-up grader."""

from __future__ import annotations

import os
import sys
import types
from pathlib import Path

import pytest

from deploy.plan.state import State
from hardway.labs import onehour, remote, solo, sourcecopy, text
from hardway.labs.exercises import __main__ as program
from hardway.labs.exercises import workspace
from hardway.labs.exercises.cases import Case, case, require
from hardway.labs.exercises.catalogue import EXERCISES, Exercise

OWN, OTHER = 35, 31


class Copy:
    """A learner's copy without any source."""

    def __init__(self, root: Path, patch: pytest.MonkeyPatch) -> None:
        self.root, self._patch = root, patch
        self.results: list[str] = []  # the recorded result while each case ran
        (root / workspace.RECORDS).mkdir()
        (root / workspace.RECORDS / "format").touch()
        patch.setattr(program, "ROOT", root)

    def begin(self, number: int, failing: str = "", *, has_breakpoint: bool = False) -> None:
        """Begin an exercise whose stage `failing` fails."""

        def check(stage: str) -> None:
            self.results.append(self.result(number))
            if has_breakpoint:
                sys.breakpointhook()
            require("rule", stage != failing, "a wrong result")

        def cases(stage: str) -> list[Case]:
            return [case(check, stage=stage)]

        grader = types.ModuleType(f"hardway.labs.exercises.graders.madeup{number}")
        vars(grader).update(plain_cases=lambda: cases("plain"), edge_cases=lambda: cases("edge"))
        self._patch.setitem(sys.modules, grader.__name__, grader)
        exercise = Exercise(number, EXERCISES[number].name, f"madeup{number}", {"a.py": ["f", "g"]})
        self._patch.setitem(EXERCISES, number, exercise)
        (self.root / workspace.RECORDS / str(number)).touch()

    def run(self, action: str, number: int = OWN) -> int:
        self._patch.setattr(sys, "argv", ["exercises", action, str(number)])
        return program.main()

    def result(self, number: int = OWN) -> str:
        return workspace.progress(self.root, EXERCISES[number])


@pytest.fixture
def copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Copy:
    return Copy(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("failing", "code", "stages", "result"),
    [
        ("", 0, ["plain cases: passed", "edge cases: passed"], "cases passed"),
        ("plain", 1, ["plain cases: FAILED"], "failed"),
        ("edge", 1, ["plain cases: passed", "edge cases: FAILED"], "failed"),
    ],
)
def test_the_first_failing_stage_ends_the_check(
    copy: Copy, capsys: pytest.CaptureFixture[str], failing: str, code: int, stages: list[str], result: str
) -> None:
    copy.begin(OWN, failing)
    assert (copy.run("cases"), copy.result()) == (code, result)
    head, *lines = capsys.readouterr().out.splitlines()
    assert head.endswith(str(copy.root)) and [line for line in lines if " cases: " in line] == stages
    assert copy.results == ["failed"] * len(stages), "the learner's code may end the process at any time"


@pytest.mark.parametrize(("has_breakpoint", "is_terminal"), [(True, True), (True, False), (False, True)])
def test_a_failing_case_runs_again_only_for_a_breakpoint_in_a_terminal(
    copy: Copy,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    has_breakpoint: bool,
    is_terminal: bool,
) -> None:
    copy.begin(OWN, "plain", has_breakpoint=has_breakpoint)
    monkeypatch.setattr(sys, "breakpointhook", lambda: None)
    monkeypatch.setattr(sys, "stdin", types.SimpleNamespace(isatty=lambda: is_terminal))
    again = has_breakpoint and is_terminal
    assert copy.run("cases") == 1
    assert (len(copy.results), "runs again" in capsys.readouterr().out) == (1 + again, again)


def test_the_simulation_waits_for_another_exercise_that_fails(
    copy: Copy, capsys: pytest.CaptureFixture[str]
) -> None:
    copy.begin(OWN)
    copy.begin(OTHER, "edge")
    assert (copy.run("check"), copy.result(), copy.result(OTHER)) == (1, "cases passed", "begun")
    assert (
        capsys.readouterr()
        .out.splitlines()[-1]
        .startswith("simulation: not run, since a cluster needs lab vote")
    )


@pytest.mark.parametrize(
    ("number", "is_copy", "words"),
    [
        (OWN, True, "have not begun"),
        (99, True, "does not contain exercise 99"),
        (OWN, False, "does not contain exercise"),
    ],
)
def test_only_an_exercise_that_has_begun_in_a_copy_is_graded(
    copy: Copy, capsys: pytest.CaptureFixture[str], number: int, is_copy: bool, words: str
) -> None:
    if not is_copy:
        (copy.root / workspace.RECORDS / "format").unlink()
    assert copy.run("cases", number) == 1 and copy.result() == "not begun"
    out, err = capsys.readouterr()
    assert out == "" and words in err


def test_a_second_start_changes_nothing_and_names_the_functions_again(
    copy: Copy, capsys: pytest.CaptureFixture[str]
) -> None:
    copy.begin(OWN)
    (copy.root / "activate").write_text("the learner's")
    assert copy.run("begin") == 0 and (copy.root / "activate").read_text() == "the learner's"
    lines = capsys.readouterr().out.splitlines()
    assert "already started this lab" in lines[0] and lines[1].endswith(str(text.find("queue").path))
    assert [line for line in lines if line.startswith(" ")] == [
        "    a.py: f, g",
        f"    source {copy.root}/activate",
    ]


def test_a_copy_without_a_cluster_is_removed_whole(tmp_path: Path) -> None:
    (tmp_path / "copy/deploy").mkdir(parents=True)
    sourcecopy.SourceCopy(tmp_path / "copy").remove()
    assert list(tmp_path.iterdir()) == []


# -- the commands of other labs, while their hosts are down ------------------------------------------------


@pytest.mark.parametrize("has_state", [False, True])
def test_the_quick_exec_leaves_a_host_that_is_down_to_the_full_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_state: bool
) -> None:
    monkeypatch.setenv("HARDWAY_STATE", str(tmp_path) * has_state)
    monkeypatch.setattr(os, "execv", lambda _, words: sys.exit(" ".join(words[1:])))
    with pytest.raises(SystemExit, match=r"^-P -m hardway exec worker-0 -- ls -l$"):
        remote.main("worker-0", "ls", "-l")


def test_lab_00_names_only_the_missing_tools_and_starts_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("curl", "openssl"):
        (tmp_path / name).touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ValueError, match=r"^lab 00: etcdctl, kubectl not found"):
        onehour.begin(State(solo.CLUSTER, tmp_path / "state"), text.load()[0])
    assert not (tmp_path / "state").exists()


def test_the_check_of_lab_00_says_how_to_start_its_host(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert onehour.check(State(solo.CLUSTER, tmp_path), text.load()[0]) == 1
    assert "`hardway lab 00` starts it" in capsys.readouterr().out
