"""The check goes by the marks of a page, and the pages have marks for all that they build."""

from __future__ import annotations

import inspect
import time
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy.addons.table import ADDONS
from deploy.plan import configs, steps
from deploy.plan.units import unit_names
from deploy.topology import TOPOLOGIES, load
from hardway.labs import course, text
from hardway.labs.check import commands, marks, results
from hardway.labs.check.marks import Mark
from hardway.labs.check.verdict import Observations, Problem, Verdict
from hardway.labs.check.walk import Walk, patiently
from tests.support.virtualsleep import sleeping

LABS = text.load()
START = "# 02 Title\n## One\n```sh workstation\n## no heading\n```\n"
USING = """\
<!-- done: a -->
<!-- check: x  # x is wrong -->
## Two
<!-- done: b -->
## Three
<!-- done: c  # c is missing -->
## Verify
<!-- check: y  # y is wrong -->
"""
BUILDING = """\
<!-- result: a; b -->
## Two
<!-- done: x -->
## Three
<!-- interrupts: b -->
<!-- result: c -->
"""


def walk(folder: Path, page: str, holding: str, file: str = "use-it.md") -> Walk:
    """A page on which only the marks with these letters hold."""
    path = folder / file
    path.write_text(START + page)

    def examine(mark: Mark) -> Observations:
        problem = Problem(mark.sentence or mark.text, "Cure", is_absent=True, away=mark.text)
        yield None if mark.text in holding else problem

    return Walk(marks.from_lab(text.parse(path, START + page)), examine, lambda mark: [])


@pytest.mark.parametrize(
    ("holding", "said"),
    [
        ("", 'Lab it is not begun, or you have finished it and tidied up. Next step "One"'),
        ("xy", 'Lab it is not begun, or you have finished it and tidied up. Next step "One"'),
        ("a", 'Lab it is not complete. Step "One": x is wrong. Cure'),
        ("ax", 'Lab it is not complete. Next step "Two"'),
        ("bx", 'Lab it is not complete. Next step "Three": c is missing'),
        ("cy", 'Lab it is not complete. Step "One": x is wrong. Cure'),
        ("cx", 'Lab it is not complete. Step "Verify": y is wrong. Cure'),
        ("cxy", None),
    ],
)
def test_the_last_step_that_is_done_says_how_far_a_lab_is(tmp_path: Path, holding: str, said: str) -> None:
    verdict = walk(tmp_path, USING, holding).by_progress()
    assert (verdict and verdict.lines()[0]) == said


@pytest.mark.parametrize(
    ("holding", "said"),
    [
        ("", 'Lab 02 is not begun. Next step "One": a'),
        ("a", 'Lab 02 is not complete. Step "One": b. Cure'),
        ("ab", 'Lab 02 is not complete. Next step "Two"'),
        ("abx", 'Lab 02 is not complete. Next step "Three": c'),
        ("ax", 'Lab 02 is not complete. Step "Three": b. Cure'),
        ("abc", None),
    ],
)
def test_a_lab_that_builds_is_judged_by_its_results(tmp_path: Path, holding: str, said: str) -> None:
    verdict = walk(tmp_path, BUILDING, holding, "02-it.md").by_results([])
    assert (verdict and verdict.lines()[0]) == said


@pytest.mark.parametrize("mark", ["<!-- done: a\nb -->", "<!-- check: true -->", "<!-- check-once: true -->"])
def test_a_malformed_mark_is_refused(tmp_path: Path, mark: str) -> None:
    with pytest.raises(text.LabError, match=r"use-it\.md:6"):
        walk(tmp_path, mark, "")


def test_each_part_of_the_bring_up_is_a_result_of_its_lab() -> None:
    named = set()
    for mark in (mark for lab in LABS for mark in marks.from_lab(lab) if mark.kind == marks.RESULT):
        probe, *arguments = mark.text.split()
        inspect.signature(results.PROBES[probe]).bind("work", *arguments)
        if mark.step.lab.part == course.BUILD:
            named.add((mark.step.lab.number, probe, *arguments[:1]))
    topology = load(TOPOLOGIES / "lab.yaml")
    wanted = {(addon.step.lab, "applied", name) for name, addon in ADDONS.items()}
    for host in topology.hosts:
        for unit in unit_names(topology, host):
            number = steps.of_unit(unit).lab
            wanted |= {(number, "daemon", unit), (number, "file", f"{unit}.service")}
        for path in configs.files_for(topology, host, configs.Machine(restrict_oom=False)):
            if steps.of_file(path) is not steps.HOSTS:
                wanted.add((steps.of_file(path).lab, "file", Path(path).name))
    assert {each for each in named if each[1] in ("applied", "daemon", "file")} == wanted


@pytest.mark.parametrize("lab", [lab for lab in LABS[12:] if not lab.changes_code], ids=lambda lab: lab.name)
def test_a_lab_that_builds_nothing_can_tell_that_it_is_not_begun(lab: text.Lab) -> None:
    assert marks.DONE in [mark.kind for mark in marks.from_lab(lab)]


def test_only_problems_that_time_can_fix_are_awaited(tmp_path: Path) -> None:
    mark = walk(tmp_path, USING, "").page[0]
    late, wrong = Problem("late", may_pass=True), Problem("wrong")
    for rounds, seconds in (([[late], [late], [None]], 2), ([[late], [late, wrong]], 1), ([[late]] * 61, 60)):
        with sleeping():
            start, left = time.monotonic(), list(rounds)
            assert patiently(mark, lambda mark, left=left: iter(left.pop(0))) == rounds[-1]
            assert (left, time.monotonic() - start) == ([], pytest.approx(seconds))


@pytest.mark.parametrize(
    ("kind", "output", "runs"),
    [
        ("check-once", "", 1),
        ("check-once", 'Error from server (NotFound): pods "a" not found', 1),
        ("check-once", "found: 32Mi\n", 1),
        ("check-once", "connection refused", 61),
        ("check-once", "connection refused\nfound: \n", 61),
        ("check", "found: 32Mi\n", 61),
        ("check", "", 61),
        ("check", 'Error from server (NotFound): pods "a" not found', 61),
    ],
)
def test_a_check_that_waiting_cannot_fix_fails_at_once(
    tmp_path: Path, kind: str, output: str, runs: int
) -> None:
    [mark] = walk(tmp_path, f"<!-- {kind}: false  # it is wrong -->\n", "").page
    terminal = Mock(**{"type.return_value": Mock(failed=True, output=output)})
    with sleeping():
        [problem] = patiently(mark, lambda mark: commands.examine(terminal, mark))
    assert mark.kind == marks.CHECK and problem and problem.text.startswith("it is wrong")
    assert terminal.type.call_count == runs


@pytest.mark.parametrize(("patience", "runs"), [(0, 1), (2, 121)])
def test_patience_scales_the_wait_of_a_check(tmp_path: Path, patience: float, runs: int) -> None:
    page = walk(tmp_path, "<!-- result: late -->\n", "").page
    examine = Mock(side_effect=lambda mark: iter([Problem("late", may_pass=True)]))
    with sleeping():
        verdict = Walk(page, examine, lambda mark: [], patience).by_progress()
    assert verdict and verdict.problems[0].text == "late"
    assert examine.call_count == runs


@pytest.mark.parametrize(("count", "rest"), [(6, []), (7, ["(1 more)"])])
def test_a_verdict_shows_six_problems_and_three_hints(tmp_path: Path, count: int, rest: list[str]) -> None:
    problems = [Problem(str(number)) for number in range(count)]
    lines = Verdict(walk(tmp_path, USING, "").page[0].step, problems, list("abcd")).lines()
    assert lines[1:-1] == [*"12345", *rest, "Hint: a", "Hint: b", "Hint: c"]


@pytest.mark.parametrize(
    ("problem", "hints"),
    [
        (Problem("c"), ["b differs", "a differs"]),
        (Problem("c", away="other"), []),
        (Problem("c", is_absent=True), []),
    ],
)
def test_files_that_differ_are_hints_only_for_what_they_can_explain(
    tmp_path: Path, problem: Problem, hints: list[str]
) -> None:
    page = walk(
        tmp_path, "<!-- result: a -->\n<!-- check: x  # x -->\n<!-- result: b -->\n", "", "02-it.md"
    ).page
    found = Walk(
        page,
        lambda mark: iter([problem if mark.text == "b" else None]),
        lambda mark: [f"{mark.text} differs"],
    )
    verdict = found.by_results([])
    assert verdict and (list(verdict.hints), verdict.is_next) == (hints, False)
