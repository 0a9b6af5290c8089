"""The copy for the exercises keeps the learner's work, whatever is typed."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from deploy import ROOT
from hardway.labs.exercises import stubs, workspace
from hardway.labs.exercises.catalogue import EXERCISES
from hardway.labs.sourcecopy import SourceCopy

pytestmark = pytest.mark.needs("git")

VOTE, COMMIT = EXERCISES[31], EXERCISES[32]
QUORUM = "etcdlite/raft/quorum.py"  # both have a function in it
FILES = sorted({file for exercise in EXERCISES.values() for file in exercise.functions})


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A copy with only the exercises' files, of a user whose settings would make git fail."""

    def copy_files(target: Path) -> None:
        for file in FILES:
            (target / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / file, target / file)

    monkeypatch.setattr(workspace, "copy_sources", copy_files)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("GIT_DIR", str(tmp_path / "another"))
    (tmp_path / ".gitconfig").write_text("[tag]\ngpgSign = true\n[gpg]\nprogram = false\n")
    workspace.create(tmp_path / "my copy")
    return tmp_path / "my copy"


def edit(path: Path, old: str, new: str) -> None:
    assert old.encode() in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(old.encode(), new.encode()))


def contents(root: Path) -> dict[str, bytes]:
    return {file: (root / file).read_bytes() for file in FILES}


def test_one_copy_holds_all_exercises(root: Path) -> None:
    for exercise in EXERCISES.values():
        workspace.begin(root, exercise)
    for exercise in EXERCISES.values():
        for file, names in exercise.functions.items():
            for name in names:
                assert b"NotImplementedError" in stubs.lines_of((root / file).read_bytes(), name)[-1]
    assert workspace._git(root, "status", "--porcelain") == b""


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_a_solution_survives_a_second_start_and_the_next_lab(root: Path, line_end: str) -> None:
    workspace.begin(root, VOTE)
    edit(root / QUORUM, 'raise NotImplementedError("lab vote: write vote_result")', "return 'mine'")
    edit(root / QUORUM, "\n", line_end)
    solved = (root / QUORUM).read_bytes()
    workspace.begin(root, VOTE)
    workspace.begin(root, COMMIT)
    assert b"return 'mine'" in (root / QUORUM).read_bytes()
    workspace._git(root, "revert", "--no-edit", "HEAD")
    assert (root / QUORUM).read_bytes() == solved
    assert workspace.has_begun(root, VOTE) and not workspace.has_begun(root, COMMIT)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("    refused =", "    # my note\n    refused =", "you have changed vote_result"),
        ("def vote_result", "def result", "it has no function vote_result"),
        ("def size(", "def size((", f"repair {QUORUM} first"),
    ],
)
def test_nothing_is_emptied_over_the_learners_change(root: Path, old: str, new: str, message: str) -> None:
    edit(root / QUORUM, old, new)
    before = contents(root)
    with pytest.raises(ValueError, match=message):
        workspace.begin(root, VOTE)
    assert contents(root) == before and not workspace.has_begun(root, VOTE)


def test_a_folder_with_other_content_is_refused(tmp_path: Path) -> None:
    (tmp_path / "notes").write_text("mine")
    for taken in (tmp_path, tmp_path / "notes"):
        with pytest.raises(OSError, match="is not an empty folder"):
            workspace.create(taken)
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


def test_without_git_nothing_is_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(OSError, match="git, which is not installed"):
        workspace.create(tmp_path / "copy")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_learners_session(tmp_path: Path) -> None:
    root = tmp_path / "hardway-exercises"
    variables = {"HOME": str(tmp_path), "PATH": os.environ["PATH"], "HARDWAY_OUTSIDE": "none"}

    def hardway(*words: str, code: int) -> str:
        command = [sys.executable, "-m", "hardway", *words]
        result = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    assert "Run `hardway lab queue`" in hardway("lab", "check", "queue", code=1)
    hardway("lab", "queue", code=0)
    variables |= SourceCopy(root).variables()
    assert "not begun lab vote" in hardway("lab", "check", "vote", code=1)
    hardway("lab", "vote", code=0)

    queue = root / "kubeclient/workqueue.py"
    edit(queue, "def done(", "def done((")
    report = hardway("lab", "check", "queue", code=1)
    assert "Your code cannot be imported" in report and "SyntaxError" in report

    workspace._git(root, "checkout", workspace.ORIGINAL, "--", str(queue))
    assert "edge cases: passed" in hardway("lab", "check", "queue", "--no-simulation", code=0)
    assert "a cluster needs lab vote too" in hardway("lab", "check", "queue", code=1)
    progress = {
        each["name"]: each["progress"] for each in json.loads(hardway("lab", "list", "-o", "json", code=0))
    }
    assert [progress[name] for name in ("controller", "vote", "commit", "queue")] == [
        "",
        "begun",
        "not begun",
        "cases passed",
    ]
    assert b".result" not in workspace._git(root, "status", "--porcelain")

    before = contents(root)
    hardway("clean", code=0)
    hardway("--state", str(root), "clean", code=1)
    assert contents(root) == before

    # No case has a key with a namespace, so only the cluster finds this.
    workspace._git(root, "checkout", workspace.ORIGINAL, "--", ".")
    edit(
        queue, "self._queued.append(key)", 'self._queued.append(key); assert key != "default/web", "planted"'
    )
    variables["TMPDIR"] = str(tmp_path)
    report = hardway("lab", "check", "queue", code=1)
    assert "simulation: FAILED" in report and "planted" in report, report
