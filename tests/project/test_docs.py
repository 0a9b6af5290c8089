"""Files and commands that pages of the documentation name exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support import pages
from tests.support.parts import PARTS

ROOT = Path(__file__).resolve().parents[2]
MANUAL = sorted([*ROOT.glob("docs/*.md"), *ROOT.glob("docs/contributing/*.md")])
PAGES = [
    ROOT / "README.md",
    ROOT / "CONTRIBUTING.md",
    *MANUAL,
    *sorted((ROOT / "bench").rglob("*.md")),
    *sorted(ROOT.glob("*/DESIGN.md")),
    *sorted(ROOT.glob("controllers/*/DESIGN.md")),
    *sorted(ROOT.glob("deploy/*/DESIGN.md")),
    *sorted(ROOT.glob("hardway/*/DESIGN.md")),
]
LINK = re.compile(r"\]\((?!https?:)([^)#]+)(?:#[^)]*)?\)")
SOURCE = re.compile(r"`((?:\w+/)+\w+\.(?:py|md))`")

RECIPE = re.compile(r"^## Adding .*?(?=^## |\Z)", re.MULTILINE | re.DOTALL)
"""Recipes name files that the reader will create, so they are not checked."""


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_files_that_a_page_names_exist(page: Path) -> None:
    text = RECIPE.sub("", page.read_text())
    missing = [link for link in LINK.findall(text) if not (page.parent / link).exists()]
    # A DESIGN.md names the files of its own package without the package.
    missing += [
        name
        for name in SOURCE.findall(text)
        if not any((place / name).exists() for place in (ROOT, page.parent))
    ]
    assert missing == []


@pytest.mark.parametrize("page", [*PAGES, *sorted(ROOT.glob("docs/labs/*.md"))], ids=lambda page: page.name)
def test_the_command_line_takes_each_call_that_a_page_shows(page: Path) -> None:
    assert pages.refused(pages.hardway_calls(page.read_text())) == []


def test_the_page_for_contributors_has_each_part_of_the_tests() -> None:
    page = (ROOT / "CONTRIBUTING.md").read_text()
    assert [part for part in PARTS if f"`{part}`" not in page] == []


def test_the_index_lists_every_page() -> None:
    linked = set(LINK.findall((ROOT / "docs/README.md").read_text()))
    assert {str(page.relative_to(ROOT / "docs")) for page in MANUAL} - linked == {"README.md"}


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"(?m)^#+ (.+)", page.read_text())
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_each_page_and_section_that_the_source_names_exists() -> None:
    """`make docs` checks the links of pages, but not those in messages and comments."""
    named = {
        (name, anchor, str(file.relative_to(ROOT)))
        for package in ROOT.glob("*/DESIGN.md")
        for file in package.parent.rglob("*.py")
        for name, anchor in re.findall(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?", file.read_text())
    }
    assert named
    assert [
        (name, anchor, file)
        for name, anchor, file in sorted(named)
        if not (ROOT / name).exists() or (anchor and anchor not in anchors(ROOT / name))
    ] == []


def test_each_message_of_the_troubleshooting_page_is_in_the_code() -> None:
    """People search the page for these words, so it must follow when a message is reworded."""
    packages = ("componentbase", "deploy", "etcdlite", "hardway")
    files = [file for package in packages for file in (ROOT / package).rglob("*.py")]
    line_break_in_string = re.compile(r'"\n +f?"')
    sources = [line_break_in_string.sub("", file.read_text()) for file in (ROOT / "environment.py", *files)]
    messages = re.findall(r"```text\n(.*)\n```", (ROOT / "docs/troubleshooting.md").read_text())
    assert messages
    for message in messages:
        parts = [re.escape(part.strip()) for part in message.split("…") if part]
        assert any(re.search(".*".join(parts), source) for source in sources), message
