"""Parsing a lab's Markdown. Every lab of this repository is well formed."""

from __future__ import annotations

import re

import pytest

from hardway.labs import solo, text
from hardway.labs.text import Command, LabError

LABS = text.load()
SECTIONS = re.compile(r"^## (.+)$", re.MULTILINE)


def commands(markdown: str) -> list[Command]:
    return list(text.commands(markdown, "x.md"))


def test_blocks_become_commands() -> None:
    markdown = """# 01 Title
```sh controller-0
one
two
```
```yaml
not: typed
```
```sh workstation manual
zero
```
```sh workers verify within=30 check="it is broken"
three
```
Words between do not matter.
```text expected
output
```
"""
    assert commands(markdown) == [
        Command(2, "controller-0", "one\ntwo\n"),
        Command(9, "workstation", "zero\n", manual=True),
        Command(12, "workers", "three\n", "output\n", 30.0, "it is broken"),
    ]


@pytest.mark.parametrize(
    ("markdown", "why"),
    [
        ("```sh\nx\n```", "x.md:1: the code block does not name its host"),
        ("```sh h verify\nx\n```", "x.md:1: no `text expected` block follows"),
        ("```sh h verify\nx\n```\n```sh h\ny\n```", "x.md:1: no `text expected` block follows"),
        ("```text expected\nx\n```", "x.md:1: expected output without a `verify` block"),
        ("```sh h within=3\nx\n```", "only a `verify` block"),
        ("```sh h verify withn=3\nx\n```", "'withn=3' is not a valid block option"),
        ("```sh workstation solved\nx\n```", "'solved' is not a valid block option"),
        ("```sh h\nx", "x.md:1: the code block is not closed"),
    ],
)
def test_bad_marks_are_refused_by_name(markdown: str, why: str) -> None:
    with pytest.raises(LabError, match=re.escape(why)):
        commands(markdown)


@pytest.mark.parametrize("lab", LABS, ids=lambda lab: lab.path.stem)
def test_every_lab_has_the_parts_of_a_lab(lab: text.Lab) -> None:
    content = lab.path.read_text()
    sections = SECTIONS.findall(content)
    for section in ("Verify", "Look at", "Question"):
        assert section in sections, f"{lab.path.name} has no section {section!r}"
    assert "<details><summary>Answer</summary>\n\n" in content and "\n\n</details>" in content
    assert any(command.expected is not None for command in lab.commands)
    assert ".py)" in content, f"{lab.path.name} links to no code"


@pytest.mark.parametrize("lab", LABS, ids=lambda lab: lab.path.stem)
def test_every_command_names_a_host_there_is(lab: text.Lab) -> None:
    known = {text.WORKSTATION, text.COPY, text.EXERCISES, solo.NAME}
    for command in lab.commands:
        assert command.where in known, f"{lab.path.name}:{command.line}"


@pytest.mark.parametrize("lab", LABS, ids=lambda lab: lab.path.stem)
def test_the_host_of_a_block_can_be_read(lab: text.Lab) -> None:
    """The rendered page does not show info strings, so a heading must name the host."""
    lines = lab.path.read_text().splitlines()
    for command in lab.commands:
        assert lines[command.line - 2] == f"**{command.where}**", f"{lab.path.name}:{command.line}"


@pytest.mark.parametrize("lab", LABS, ids=lambda lab: lab.path.stem)
def test_info_strings_are_legal_markdown(lab: text.Lab) -> None:
    """CommonMark does not allow backticks in the info string of a fence made of backticks."""
    for line in lab.path.read_text().splitlines():
        assert not (line.startswith("```") and "`" in line[3:]), line


def test_a_lab_that_changes_the_code_types_nothing_in_the_checkout() -> None:
    places = {command.where for lab in LABS if lab.changes_code for command in lab.commands}
    assert places == {text.COPY, text.EXERCISES}


def test_links_lead_somewhere() -> None:
    for path in text.DIRECTORY.glob("*.md"):
        for target in re.findall(r"\]\(([^)#]+?)\)", path.read_text()):
            if "://" not in target:
                assert (path.parent / target).exists(), f"{path.name}: {target}"


@pytest.mark.parametrize("lab", LABS, ids=lambda lab: lab.path.stem)
def test_a_linked_file_defines_the_function_that_its_link_names(lab: text.Lab) -> None:
    links = re.findall(r"\[`(?:([A-Z]\w*)\.(\w+)|(\w+)\(\))`\]\(([^)]+\.py)\)", lab.path.read_text())
    for owner, method, function, target in links:
        source = (lab.path.parent / target).read_text()
        definition = rf"^class {owner}\b.*\n(?: .*\n|\n)*?    (?:async )?def {method}\(" if owner else ""
        assert re.search(definition or rf"^(?:async )?def {function}\(", source, re.MULTILINE), target
