"""The marks of a lab's blocks, and the whole result of running a page on a scripted terminal."""

from __future__ import annotations

import os
import re
import shutil
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from deploy.plan.state import State
from hardway.labs import course, executor, onehour, ownstate, remote, text
from hardway.labs.onehour import DaemonStart
from hardway.labs.session import Outcome
from hardway.labs.text import Command, LabError

EXPECTED = "```text expected\nok\n```\n"


def block(info: str, command: str = "a") -> str:
    return f"```sh {info}\n{command}\n```\n"


@pytest.mark.parametrize(
    ("page", "problem"),
    [
        (block(""), "1: the code block does not name its host"),
        (block("h solved"), "1: 'solved' is not a valid block option"),
        (block("exercises other"), "1: 'other' is not a valid block option"),
        (block("h verify within=soon"), "1: 'within=soon' is not a valid block option"),
        (block("h verify after=3"), "1: 'after=3' is not a valid block option"),
        (block("h verify check="), "1: 'check=' is not a valid block option"),
        (block("h within=3"), "1: only a `verify` block"),
        (block("h check=x"), "1: only a `verify` block"),
        (block("h verify") + block("h") + EXPECTED, "1: no `text expected` block"),
        (block("h verify"), "1: no `text expected` block"),
        (block("h") + EXPECTED, "4: expected output without a `verify` block"),
        (f"{EXPECTED}<!-- pattern\n```\n-->\n", "4: the pattern comment is not closed"),
        ("\n```sh h\n```sh h\n", "2: the code block is not closed"),
    ],
    ids=lambda value: value.replace("\n", " "),
)
def test_a_malformed_page_is_refused_with_the_line(page: str, problem: str) -> None:
    with pytest.raises(LabError, match=f"^page:{problem}"):
        list(text.commands(page, "page"))


def test_a_pattern_replaces_the_sample_output() -> None:
    page = block("exercises solved verify within=3 check=x") + EXPECTED + "<!-- pattern\n<word>\n-->\n"
    assert list(text.commands(page, "page")) == [
        Command(1, "exercises", "a\n", "<word>\n", 3, "x", solved=True)
    ]


@pytest.mark.parametrize(
    ("word", "names"),
    [("01-03", ["01", "02", "03"]), ("8", ["08"]), ("Use-Jobs", ["jobs"]), ("01-x", []), ("x-01", [])],
)
def test_a_word_names_labs_by_range_number_or_page(word: str, names: list[str]) -> None:
    assert [each.name for each in course.named(word)] == names


@pytest.mark.parametrize(
    ("name", "hosts", "needs_hosts"),
    [("01-a", ["h"], True), ("01-a", ["h", "copy"], False), ("operate-requests", ["h"], False)],
)
def test_simulated_labs_and_labs_on_the_source_need_no_hosts(
    name: str, hosts: list[str], needs_hosts: bool
) -> None:
    assert text.parse(Path(f"{name}.md"), "# 01 A\n" + "".join(map(block, hosts))).needs_hosts is needs_hosts


def run_page(name: str, page: str, problems: list[str]) -> tuple[list[str], list[str], list[Any]]:
    """Run a page twice. Return what was typed, the printed differences, and the counts of each run."""
    typed, said = list[str](), list[str]()

    def type_(host: str, command: str) -> Outcome:
        typed.append(command.strip())
        return Outcome("1\n2\n3\n4\n", "7 false") if "false" in command else Outcome("ok\n", "")

    terminal: Any = SimpleNamespace(
        type=type_, localized=lambda _, text: text, leave=lambda: typed.append("exit"), patience=1
    )
    lab = text.parse(Path(f"{name}.md"), f"# 01 A\n{page}")
    records = executor.execute(terminal, [lab, lab], lambda _: problems, said.append)
    differences = [each.partition("\n    ")[2] for each in said if each.startswith("DIFFERENCE")]
    assert said[-1] == executor.row(records[-1])
    return typed, differences, [(each.commands, each.compared, len(each.faults)) for each in records]


@pytest.mark.parametrize(
    ("name", "typed"),
    [("01-a", ["a", "c", "exit"]), ("use-a", [ownstate.ENTER, "a", "c"]), ("operate-a", ["a", "c"])],
)
def test_each_part_of_the_course_opens_and_closes_shells_in_its_own_way(name: str, typed: list[str]) -> None:
    page = block("h") + block("h manual", "b") + block("h verify", "c") + EXPECTED
    assert run_page(name, page, []) == (typed * 2, [], [(2, 1, 0)] * 2)


@pytest.mark.parametrize(
    ("page", "difference", "counts"),
    [
        (
            block("h", "false") + block("h", "false"),
            "`false` exited with 7; it printed '2 / 3 / 4'",
            (1, 0, 1),
        ),
        (block("h verify", "false") + EXPECTED, "expected 'ok', found '1'", (1, 1, 1)),
        (block("h"), "no node", (1, 0, 1)),
    ],
    ids=["exit code", "output", "check"],
)
def test_a_run_stops_at_the_first_difference(page: str, difference: str, counts: Any) -> None:
    assert run_page("01-a", page, ["no node"])[1:] == ([difference], [counts])


@pytest.mark.parametrize(
    ("started", "lines"),
    [("", {}), ("a", {"a": 0}), ("ab", {"a": 2, "b": 1}), ("ac", {"a": 0, "c": 3})],
)
def test_a_second_start_counts_only_after_all_earlier_daemons(started: str, lines: dict[str, int]) -> None:
    starts = [DaemonStart(line, daemon) for line, daemon in enumerate("abac")]
    assert {name: each.line for name, each in onehour.reached(starts, set(started)).items()} == lines


def test_lab_00_names_the_missing_tools_before_it_creates_anything(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shutil, "which", lambda name: "/bin/curl" if name == "curl" else None)
    with pytest.raises(ValueError, match=re.escape("lab 00: etcdctl, openssl, kubectl not found")):
        onehour.begin(State("lab00", tmp_path / "state"), text.parse(Path("00-a.md"), "# 00 A"))
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("has_state", [True, False])
def test_without_a_running_host_the_shortcut_becomes_hardway_exec(
    has_state: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[list[str]] = []
    monkeypatch.delenv("HARDWAY_STATE", raising=False)
    if has_state:
        monkeypatch.setenv("HARDWAY_STATE", str(tmp_path))
    monkeypatch.setattr(os, "execv", lambda _, argv: started.append(argv))
    remote.main("worker-0", "ls")
    assert started == [[sys.executable, "-P", "-m", "hardway", "exec", "worker-0", "--", "ls"]]
