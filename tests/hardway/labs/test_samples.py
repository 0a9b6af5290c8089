"""Pages show the output of a real run, and other runs are compared with a pattern below it."""

from __future__ import annotations

from pathlib import Path

import pytest

from docs import samples
from hardway.labs import course, pattern, text
from hardway.labs.samples import VARIABLE, record

COMMANDS = "```sh workstation verify\nkubectl get pods\n```\n"
WRITTEN = COMMANDS + "```text expected\n...\nweb-<word> Running\n```\nMore words.\n"
FILLED = COMMANDS + (
    "```text expected\n...\nweb-x7   Running\n```\n<!-- pattern\n...\nweb-<word> Running\n-->\nMore words.\n"
)


def test_a_sample_does_not_change_what_is_compared() -> None:
    assert list(text.commands(FILLED, "x.md")) == list(text.commands(WRITTEN, "x.md"))


def test_a_pattern_without_an_end_is_refused() -> None:
    with pytest.raises(text.LabError, match=r"x\.md:8: the pattern comment is not closed"):
        list(text.commands(FILLED.replace("-->\n", "") + FILLED, "x.md"))


@pytest.mark.parametrize("page", [WRITTEN, FILLED, FILLED.replace("...\nweb-x7   Running\n", "")])
def test_a_recorded_run_fills_the_page(page: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(VARIABLE, str(tmp_path / "record"))
    (command,) = text.commands(page, "x.md")
    record(command, pattern.excerpt(command.expected or "", "NAME     STATUS\n\nweb-x7   Running \n"))
    assert samples.fill(page * 2, "x.md", samples.read(tmp_path / "record")) == FILLED * 2


def test_output_that_differs_is_no_sample() -> None:
    with pytest.raises(ValueError, match="found 'web-x7 Pending'"):
        pattern.excerpt("web-<word> Running", "web-x7 Pending")


@pytest.mark.parametrize("path", sorted(text.DIRECTORY.rglob("*.md")), ids=lambda path: path.stem)
def test_each_sample_matches_its_pattern(path: Path) -> None:
    for block in text.blocks(path.read_text(), path.name):
        if block.pattern is not None:
            difference = pattern.compare(block.pattern, block.text)
            assert difference is None, f"{path.name}:{block.line}: {difference}"


@pytest.mark.parametrize("part", course.PARTS)
def test_readers_see_no_pattern(part: str) -> None:
    for lab in text.select(part):
        for block in text.blocks(lab.path.read_text(), lab.path.name):
            assert not samples.lacks_sample(block), f"{lab.path.name}:{block.line}: see {samples.__name__}"
