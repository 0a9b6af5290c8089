"""The page about the exams links only labs, tasks and drills that exist, and leaves no topic unexplained."""

from __future__ import annotations

import re

import pytest

from deploy import ROOT
from hardway.labs import course, text
from hardway.labs.check import marks

PAGE = (ROOT / "docs/exams.md").read_text()
LABS = {lab.path.name: lab for lab in text.load()}
DRILLS = {path.stem for path in (ROOT / "hardway/drills/shipped").glob("*.yaml")}
LAB_LINK = re.compile(r"\[(\w+)\]\(labs/([\w-]+\.md)(#[\w-]+)?\)")


def topics(exam: str) -> list[list[str]]:
    """Return the cells of each topic's row in the section of an exam."""
    section = PAGE.partition(f"\n## {exam}\n")[2].partition("\n## ")[0]
    rows = [line.split("|")[1:-1] for line in section.splitlines() if line.startswith("|")]
    return [[cell.strip() for cell in row] for row in rows if row[0].strip() not in ("topic", "---")]


ROWS = topics("CKAD") + topics("CKA")


@pytest.mark.parametrize(("exam", "competencies"), [("CKAD", 24), ("CKA", 27)])
def test_each_competency_of_the_curriculum_has_a_row(exam: str, competencies: int) -> None:
    assert len(topics(exam)) == competencies


def test_each_topic_has_a_lab_and_either_checked_practice_or_a_reason() -> None:
    for topic, labs, tasks, drills, reason in ROWS:
        assert labs, topic
        assert tasks or drills or reason, topic


def test_each_lab_is_linked_under_its_own_name() -> None:
    for topic, labs, tasks, _, _ in ROWS:
        for link in filter(None, f"{labs}, {tasks}".split(", ")):
            match = LAB_LINK.fullmatch(link)
            assert match and LABS[match[2]].name == match[1], topic


def test_each_linked_task_is_judged_by_the_check_of_its_lab() -> None:
    links = {link for _, _, tasks, _, _ in ROWS for link in LAB_LINK.findall(tasks)}
    assert {anchor for _, _, anchor in links} == {"#your-task"}
    for name, page, _ in links:
        assert any(mark.step.title == "Your task" for mark in marks.from_lab(LABS[page])), name


def test_each_named_drill_exists() -> None:
    named = {name.strip("`") for _, _, _, drills, _ in ROWS for name in drills.split(", ") if name}
    assert named and named - DRILLS == set()


@pytest.mark.parametrize("part", [course.USE, course.OPERATE])
def test_the_last_lab_of_a_part_links_the_page(part: str) -> None:
    assert "(../exams.md)" in text.select(part)[-1].path.read_text()
