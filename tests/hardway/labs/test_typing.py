"""The commands that `lab run` and `lab check` type for the reader, in a real shell."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.bringup import clusters
from deploy.plan.state import State
from hardway.labs import course, executor, onehour, solo, text
from hardway.labs.check import commands, marks
from hardway.labs.text import WORKSTATION
from tests.hardway.supervisors import sized

SMALL = sized(1, 1)


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[executor.Terminal]:
    with contextlib.closing(executor.Terminal(clusters.DEFAULT, SMALL, State("lab", tmp_path))) as made:
        yield made


def lab(markdown: str) -> text.Lab:
    return text.parse(Path("01-example.md"), f"# 01 Example\n{markdown}")


def test_a_hidden_check_has_the_kubeconfig_and_quotes_its_last_line(
    terminal: executor.Terminal, tmp_path: Path
) -> None:
    def problems(script: str) -> list[str | None]:
        hidden = replace(mark, text=script, sentence="It fails")
        return [each and each.text for each in commands.examine(terminal, hidden)]

    every = (each for page in text.load() for each in marks.from_lab(page))
    mark, state = (
        next(each for each in every if each.kind == marks.DONE and not each.block),
        State("lab", tmp_path),
    )
    commands.enter(terminal, state)
    assert problems(f'[ "$KUBECONFIG" = {state.kubeconfig} ]') == [None]
    assert problems("false") == ["It fails"] and problems("seq 2; false") == ["It fails (2)"]
    for within, script, expected in ((0, "true", None), (0, "false", False), (1, "false", True)):
        block = replace(lab(f"```sh workstation\n{script}\n```\n").commands[0], within=within)
        [found] = commands.examine(terminal, replace(mark, block=block))
        assert (found and found.may_pass) == expected


def test_a_run_reports_each_lab_and_counts_what_it_has_compared(terminal: executor.Terminal) -> None:
    page = lab("```sh workstation verify\necho 1; false\n```\n```text expected\n1\n```\n")
    lines: list[str] = []
    [record] = executor.execute(terminal, [page], lambda lab: ["it is broken"], lines.append)
    assert (record.commands, record.compared, len(record.faults)) == (1, 1, 1)
    assert lines[0].endswith("it is broken") and lines[1:] == [executor.row(record)]


def test_labs_that_operate_share_a_terminal_whose_home_is_removed(terminal: executor.Terminal) -> None:
    operating = next(each for each in text.load() if each.part == course.OPERATE)
    page = replace(operating, commands=lab("```sh workstation\nkept=$HOME\n```\n").commands)
    assert list(executor.faults(terminal, page, executor.Record(page))) == []
    home = Path(terminal.type(WORKSTATION, "echo -n $kept").output)
    shell = Path("/proc", terminal.type(WORKSTATION, "echo -n $$").output)
    assert home.name.startswith("hardway-lab-") and home.exists() and shell.exists()
    terminal.close()
    assert not home.exists() and not shell.exists()


def test_a_shell_that_is_lost_is_replaced(terminal: executor.Terminal) -> None:
    [block] = lab("```sh workstation\nkept=1; echo bye; exit\n```\n").commands
    assert executor.perform(terminal, block, WORKSTATION) == "the shell exited; it printed 'bye'"
    assert terminal.type(WORKSTATION, "echo -n $kept").output == ""


def test_lab_00_finds_its_daemons_by_their_short_names(tmp_path: Path) -> None:
    for pid, name, arguments in (
        (3, "etcd", "etcd"),
        (9, "kube-controller", "x\0--first\0"),
        (10, "kube-controller", "x\0--second\0"),
        (11, "bash", "bash\0-l\0"),
    ):
        (folder := tmp_path / f"proc/{pid}").mkdir(parents=True)
        (folder / "comm").write_text(f"{name}\n")
        (folder / "cmdline").write_text(arguments)
    assert onehour._running(tmp_path) == {"kube-controller-manager": (9, ("--first",))}


def test_lab_00_names_a_host_that_is_down(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    state, page = State(solo.CLUSTER, tmp_path / "state"), text.load()[onehour.NUMBER]
    assert onehour.check(state, page) == 1 and "is not up. `hardway lab 00`" in capsys.readouterr().out
    with contextlib.closing(onehour.Terminal(state)) as terminal:
        assert "HARDWAY_TOPOLOGY" not in terminal.environment()
