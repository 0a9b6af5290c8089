"""`lab run` and `lab check` on small pages whose commands need no host."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy.bringup import clusters
from hardway.labs import command, text
from hardway.labs.check import command as check
from pki import layout
from tests.hardway.supervisors import FolderState, running, sized
from tests.support import memoryapi

pytestmark = pytest.mark.medium
SMALL = sized(1, 1)


def page(folder: Path, name: str, script: str, marks: str = "") -> text.Lab:
    markdown = f"# 02 Title\n## One\n```sh workstation\n{script}\n```\n{marks}\n"
    (folder / name).write_text(markdown)
    return text.parse(folder / name, markdown)


@pytest.mark.parametrize(
    ("script", "marks", "code", "last_line"),
    [
        ("true", "", 0, "all "),
        ("false", "", 1, "1 labs were not executed"),
        ("true", "<!-- result: hosts -->", 1, "1 labs were not executed"),
        ("true hardway lab check 02", "<!-- result: hosts -->", 0, "all "),
    ],
)
def test_a_run_stops_at_the_first_lab_that_fails(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], script: str, marks: str, code: int, last_line: str
) -> None:
    labs = [
        page(tmp_path, "02-first.md", script, marks),
        page(tmp_path, "02-last.md", f"touch {tmp_path}/ran"),
    ]
    state = FolderState("lab", tmp_path / "state")
    assert command.run_labs(SMALL, state, labs, clusters.DEFAULT, 1.0) == code
    assert capsys.readouterr().out.splitlines()[-1].startswith(last_line)
    assert (tmp_path / "ran").exists() == (code == 0)
    assert command.run_labs(SMALL, state, labs[:1], clusters.DEFAULT, 1.0) == code


def test_a_later_lab_is_checked_by_its_marks_unless_the_api_fails(tmp_path: Path) -> None:
    plan = running(SMALL, tmp_path)
    layout.generate(plan.state.root, SMALL.cluster_names())
    plan.hosts["worker-0"].is_down = True
    lab = page(tmp_path, "use-it.md", "true", f'<!-- done: test -e {tmp_path}/done -a -e "$KUBECONFIG" -->')
    with memoryapi.serving() as server:
        lines = check.check_lab(plan, lab, clusters.DEFAULT)
        assert "is not begun" in lines[0] and lines[1].startswith("Hint: ")
        server.fail("GET", 500, times=9)
        assert check.check_lab(plan, lab, clusters.DEFAULT)[0].startswith(
            "Lab it cannot be checked: the API fails"
        )
        (tmp_path / "done").touch()
        assert check.check_lab(plan, lab, clusters.DEFAULT) == []


def test_a_simulated_lab_is_checked_while_no_host_is_up(tmp_path: Path) -> None:
    plan = running(SMALL, tmp_path)
    for host in plan.hosts.values():
        host.is_down = True
    lab = page(tmp_path, "operate-requests.md", "true", "<!-- done: false  # it has not passed -->")
    first, last = check.check_lab(plan, lab, clusters.DEFAULT)
    assert first.endswith("it has not passed") and last.startswith("The step is at")
