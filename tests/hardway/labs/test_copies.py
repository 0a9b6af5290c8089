"""The learner's copies of the source, and the check of an exercise in one."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy import ROOT
from hardway.labs import command, sourcecopy, text
from hardway.labs.exercises import __main__ as exercises
from hardway.labs.exercises import stubs, workspace
from tests.hardway.labs.learner import FUNCTIONS, replaced, source_of
from tests.support import privatemachine

pytestmark = pytest.mark.medium
OWN, OTHER = FUNCTIONS["tolerates"][0], FUNCTIONS["scope_of"][0]


def test_a_lab_that_changes_code_gets_a_copy_that_a_shell_can_enter(
    capsys: pytest.CaptureFixture[str],
) -> None:
    lab = next(each for each in text.load() if each.changes_code and not each.needs_hosts)
    assert command.lab_without_hosts("03") is None and command.lab_without_hosts("use") is None
    assert command.prepare_without_hosts(lab) == 0
    printed = capsys.readouterr().out
    copy = sourcecopy.SourceCopy(Path(printed.split()[-1]).parent)
    assert printed.startswith(f"Ready for lab {lab.label}") and copy.root.name.startswith("hardway-source-")
    try:
        for file in ("hardway/main.py", "kubelet/app.py", "docs/drills.md", "pyproject.toml"):
            assert (copy.root / file).read_bytes() == (ROOT / file).read_bytes()
        script = f'. {copy.activate}; echo "$PWD $PYTHONPATH $HARDWAY_STATE"; command -v python'
        entered = subprocess.check_output(["sh", "-c", script], text=True).split()
        assert entered[:3] == [str(copy.root), str(copy.root), str(copy.state)]
    finally:
        copy.remove()
    assert not copy.root.exists()


@pytest.fixture
def records(tmp_path: Path) -> Iterator[Path]:
    """The checkout is a learner's copy, in a view that is lost after the test."""
    with privatemachine.entered(tmp_path) as machine:
        machine.writable(ROOT)
        yield machine.write(ROOT / workspace.RECORDS / "format", workspace.FORMAT).parent


def emptied(name: str) -> contextlib.AbstractContextManager[None]:
    return replaced(name, stubs.find_function(stubs.empty_function(source_of(name), name, "any"), name))


def test_an_exercise_is_graded_in_stages_and_its_result_is_recorded(
    records: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def check(action: str) -> tuple[int, str, list[str]]:
        code = exercises.run(action, OWN.lab)
        lines = capsys.readouterr().out.splitlines()
        assert lines[0].endswith(f", in {ROOT}")
        return code, workspace.progress(ROOT, OWN), [line[:24] for line in lines[1:] if line]

    assert workspace.progress(ROOT, OWN) == "not begun" and workspace.location() == ROOT
    for number, message in ((OWN.lab, "you have not begun"), (1, "does not contain exercise 1")):
        with pytest.raises(ValueError, match=message):
            exercises.run("cases", number)
    for each in (OWN, OTHER):
        (records / str(each.lab)).touch()
    (records / f"{OWN.lab}.result").write_text("damaged")
    assert workspace.progress(ROOT, OWN) == "begun"
    with emptied("tolerates"):
        assert check("cases") == (1, "failed", ["plain cases: FAILED", "Not written yet: tolerat"])
    passed = ["plain cases: passed", "edge cases: passed"]
    assert check("cases") == (0, "cases passed", passed)
    with emptied("scope_of"):
        assert check("check") == (1, "cases passed", [*passed, "simulation: not run, sin"])
    (ROOT / "activate").write_text("mine")
    assert exercises.run("begin", OWN.lab) == 0 and (ROOT / "activate").read_text() == "mine"
    printed = capsys.readouterr().out
    for words in (
        "You have already started this lab",
        "Ready for lab",
        "tolerations.py: tolerates",
        "source ",
    ):
        assert words in printed
    with pytest.raises(OSError, match="this shell is using your copy"):
        workspace.create(Path("/run/another"))
    (records / "format").unlink()
    with pytest.raises(ValueError, match="does not contain exercise"):
        exercises.run("cases", OWN.lab)
    with pytest.raises(OSError, match="is inside the source"):
        workspace.create(ROOT / "inside")
