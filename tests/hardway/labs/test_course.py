"""One list makes the order of the labs, and every released number leads to a lab."""

from __future__ import annotations

from pathlib import Path

import pytest

from docs import course as pages
from hardway.labs import course, text
from hardway.labs.exercises import catalogue

LABS = text.load()


def test_the_index_and_each_next_follow_the_list() -> None:
    stale = [path.name for path, content in pages.pages().items() if path.read_text() != content]
    assert stale == [], "run `python -m docs.course`"
    assert pages.TABLE.findall(pages.INDEX.read_text()) == list(pages.groups())


def test_the_sidebar_has_every_page_in_the_order_of_the_list() -> None:
    shown = [Path(page).name for section in pages.sidebar().values() for page in section]
    assert sorted([*shown, "README"]) == sorted(path.stem for path in text.DIRECTORY.glob("*.md"))
    shown.remove("exercises")
    assert shown == [lab.path.stem for lab in LABS]


def test_a_name_means_nothing_else() -> None:
    words = [*(lab.name for lab in LABS), *course.PARTS, "check", "env", "hosts", "folder", "run", "list"]
    assert len(set(words)) == len(words)


@pytest.mark.parametrize(
    ("word", "names"),
    [
        ("8", ["08"]),
        ("01-03", ["01", "02", "03"]),
        ("Backup", ["backup"]),
        ("operate-backup", ["backup"]),
        ("12-99999999999999", ["12"]),
        *((word, []) for word in ("", "-", "13", "31", "05-01", "use-backup", "1-x", "²")),
    ],
)
def test_what_a_word_stands_for(word: str, names: list[str]) -> None:
    assert [entry.name for entry in course.named(word)] == names


@pytest.mark.parametrize(
    ("word", "why"),
    [("bakup", "no lab 'bakup'"), ("build", "build matches several labs. Choose one of: 00, 01")],
)
def test_a_word_for_no_lab_or_many_is_refused(word: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        text.find(word)


def test_an_exercise_is_recorded_under_its_released_number() -> None:
    assert catalogue.named("vote") is catalogue.EXERCISES[31]
    assert catalogue.named("write") is None


def test_a_missing_page_is_named(tmp_path: Path) -> None:
    with pytest.raises(text.LabError, match="one page 00-"):
        text.load(tmp_path)
