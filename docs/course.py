"""Writes the order of `hardway.labs.course` into the pages of the labs: `python -m docs.course`.

That is the tables of the index, and each page's last line. They are committed, because a forge shows only
files. A test fails if a page differs from what this module writes.
"""

from __future__ import annotations

import re
from itertools import zip_longest
from pathlib import Path

from hardway.labs import course, text
from hardway.labs.text import Lab

INDEX = text.DIRECTORY / "README.md"
EXERCISES = "exercises"
# In the index, a comment names the group whose table follows.
TABLE = re.compile(r"(?m)^<!-- labs: (\w+) -->\n(?:\n(?:\|.*\n)+)?")
NEXT = re.compile(r"\nNext: .*\n\Z")


def groups() -> dict[str, list[Lab]]:
    """Return the labs of each part. The exercises at the end are a group of their own."""
    found: dict[str, list[Lab]] = {group: [] for group in (*course.PARTS, EXERCISES)}
    for lab in text.load():
        is_exercise = any(command.where == text.EXERCISES for command in lab.commands)
        found[EXERCISES if is_exercise else lab.part].append(lab)
    return found


def sidebar() -> dict[str, list[str]]:
    """Return the sections of the site's sidebar for the course, each with its pages."""
    pages = {group: [f"docs/labs/{lab.path.stem}" for lab in labs] for group, labs in groups().items()}
    pages[EXERCISES].insert(0, "docs/labs/exercises")
    return {f"Labs: {group}": names for group, names in pages.items() if names}


def _table(group: str, labs: list[Lab]) -> str:
    rows = "".join(f"| [{lab.name}]({lab.path.name}) | {lab.title} |\n" for lab in labs)
    return f"<!-- labs: {group} -->\n\n| lab | |\n| --- | --- |\n{rows}"


def _next_line(lab: Lab, following: Lab) -> str:
    title = f"{following.name} {following.title}" if following.part == course.BUILD else following.title
    link = f"[{title}]({following.path.name})"
    if following.part != lab.part:
        link = f"the part [{following.part.title()}](README.md#{following.part}), which begins with {link}"
    return f"\nNext: {link}\n"


def pages() -> dict[Path, str]:
    """Return the text that the index and each lab's page must have."""
    grouped, labs = groups(), text.load()
    wanted = {INDEX: TABLE.sub(lambda match: _table(match[1], grouped[match[1]]), INDEX.read_text())}
    for lab, following in zip_longest(labs, labs[1:]):
        body = NEXT.sub("", lab.path.read_text())
        wanted[lab.path] = body + _next_line(lab, following) if following else body
    return wanted


if __name__ == "__main__":
    for path, content in pages().items():
        path.write_text(content)
