"""Parses a lab's Markdown page into its commands, their hosts and their expected output.

The info string of a command block begins with `sh` and the host:

    ```sh controller-0                    typed on that host; every command must succeed
    ```sh copy                            typed on the workstation, in a copy of the source
    ```sh exercises                       likewise, in the copy for the exercises
    ```sh exercises solved                needs the learner's code; `make labs` puts ours back first
    ```sh worker-1 verify                 the next block, `text expected`, is the expected output
    ```sh worker-1 verify within=30       repeated until the output matches, for at most 30 seconds
    ```sh workstation verify check="..."  also part of `hardway lab check`; the sentence names the problem
    ```sh workstation manual              only for readers; `make labs` skips it

The line above a block names the host for readers of the rendered text, as in `**workstation**`.

A `text expected` block shows the output of one real run. If the output varies between runs, a comment
directly below the block gives the pattern to compare it with (see pattern.py). Readers do not see it:

    <!-- pattern
    pod/web-<word> created
    -->
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from deploy import ROOT
from deploy.advice import hardway
from hardway.labs import course

DIRECTORY = ROOT / "docs" / "labs"
FENCE = re.compile(r"^```(.*)$")
PATTERN_START, PATTERN_END = "<!-- pattern", "-->"
WORKSTATION = "workstation"
COPY = "copy"
EXERCISES = "exercises"


class LabError(ValueError):
    """A lab's text is not well formed; the message names the file and the line."""


@dataclass(frozen=True)
class Command:
    """One block of commands. `expected` is None if its output is not compared. `within` is in seconds."""

    line: int
    where: str
    text: str
    expected: str | None = None
    within: float = 0.0
    check: str = ""
    manual: bool = False
    solved: bool = False


@dataclass(frozen=True)
class Lab:
    """A parsed lab page, with its title and its blocks of commands."""

    part: str
    name: str
    title: str
    path: Path
    commands: tuple[Command, ...]

    @property
    def number(self) -> int:
        """Return the number of a lab in the Build part. Raises ValueError for a lab in another part."""
        return int(self.name)

    @property
    def label(self) -> str:
        """Return the lab's name and title, for use after the word "lab" in a message."""
        return f"{self.name}, {self.title}"

    @property
    def needs_hosts(self) -> bool:
        """Return True if the lab needs the hosts of the shared lab cluster."""
        return not self.changes_code and not any(entry.is_simulated for entry in course.named(self.name))

    @property
    def changes_code(self) -> bool:
        """Return True if the reader edits Hardway's source code in this lab.

        Such a lab has its own copy of the source and its own cluster, so it depends on no other lab.
        """
        return any(command.where in (COPY, EXERCISES) for command in self.commands)


@dataclass(frozen=True)
class Block:
    """A fenced block: the line number of its fence, the words of its info string, and its content.

    `pattern` is the content of the comment below it, if there is one.
    """

    line: int
    info: tuple[str, ...]
    text: str
    pattern: str | None = None


def _pattern_below(lines: list[str], fence: int, name: str) -> str | None:
    """Return the pattern in the HTML comment directly after line number `fence`, or None if there is none.

    Raises LabError if the comment is not closed.
    """
    if lines[fence : fence + 1] != [PATTERN_START]:
        return None
    pattern = ""
    for line in lines[fence + 1 :]:
        if line == PATTERN_END:
            return pattern
        if FENCE.match(line):
            break
        pattern += line + "\n"
    raise LabError(f"{name}:{fence + 1}: the pattern comment is not closed")


def blocks(text: str, name: str) -> Iterator[Block]:
    """Yield the fenced code blocks of a Markdown text. Raises LabError if a block is not closed."""
    start, info, content = 0, "", list[str]()
    lines = text.splitlines()
    for number, line in enumerate(lines, 1):
        match = FENCE.match(line)
        if start and match and not match[1]:
            pattern = _pattern_below(lines, number, name)
            yield Block(start, tuple(shlex.split(info)), "\n".join(content) + "\n", pattern)
            start = 0
        elif start:
            content.append(line)
        elif match:
            start, info, content = number, match[1], []
    if start:
        raise LabError(f"{name}:{start}: the code block is not closed")


def _command(block: Block, name: str) -> tuple[Command, bool]:
    """Parse an `sh` block. Return its Command, and whether a block with expected output must follow."""
    if len(block.info) < 2:
        raise LabError(f"{name}:{block.line}: the code block does not name its host")
    within, check, verify, manual, solved = 0.0, "", False, False, False
    for word in block.info[2:]:
        key, _, value = word.partition("=")
        if word == "verify":
            verify = True
        elif word == "manual":
            manual = True
        elif word == "solved" and block.info[1] == EXERCISES:
            solved = True
        elif key == "within" and value.isdigit():
            within = float(value)
        elif key == "check" and value:
            check = value
        else:
            raise LabError(f"{name}:{block.line}: {word!r} is not a valid block option")
    if (within or check) and not verify:
        raise LabError(f"{name}:{block.line}: only a `verify` block has `within` and `check`")
    return Command(block.line, block.info[1], block.text, None, within, check, manual, solved), verify


def commands(text: str, name: str) -> Iterator[Command]:
    """Yield a lab's command blocks in order, with their expected output. Raises LabError if malformed."""
    waiting: Command | None = None
    for block in blocks(text, name):
        expected = block.info == ("text", "expected")
        if waiting is not None and not expected:
            raise LabError(f"{name}:{waiting.line}: no `text expected` block follows")
        if expected:
            if waiting is None:
                raise LabError(f"{name}:{block.line}: expected output without a `verify` block before it")
            yield replace(waiting, expected=block.pattern or block.text)
            waiting = None
        elif block.info[:1] == ("sh",):
            command, verify = _command(block, name)
            if verify:
                waiting = command
            else:
                yield command
    if waiting is not None:
        raise LabError(f"{name}:{waiting.line}: no `text expected` block follows")


def parse(path: Path, text: str) -> Lab:
    """Parse `text`, the content of the file `path`. Raises LabError."""
    prefix, _, rest = path.stem.partition("-")
    if prefix.isdecimal():
        part, name, start = course.BUILD, prefix, f"# {prefix} "
    else:
        part, name, start = prefix, rest, "# "
    first = text.partition("\n")[0]
    if not first.startswith(start):
        raise LabError(f"{path.name}: must begin with '{start}Title'")
    return Lab(part, name, first.removeprefix(start).strip(), path, tuple(commands(text, path.name)))


def load(directory: Path = DIRECTORY) -> tuple[Lab, ...]:
    """Read all labs, in the order of the course. Raises LabError."""
    labs = []
    for part, entries in course.PARTS.items():
        for entry in entries:
            page = f"{entry.name}-*.md" if part == course.BUILD else f"{part}-{entry.name}.md"
            paths = list(directory.glob(page))
            if len(paths) != 1:
                raise LabError(f"{directory}: there must be one page {page}, not {len(paths)}")
            labs.append(parse(paths[0], paths[0].read_text()))
    return tuple(labs)


def select(word: str) -> list[Lab]:
    """Return the labs that a command-line argument selects (`course.named`). Raises ValueError if none."""
    names = [entry.name for entry in course.named(word)]
    if not names:
        raise ValueError(f"lab: there is no lab {word!r}. `{hardway('lab list')}` shows their names")
    return [lab for lab in load() if lab.name in names]


def find(word: str) -> Lab:
    """Return the lab that a command-line argument selects. Raises ValueError unless exactly one matches."""
    labs = select(word)
    if len(labs) > 1:
        raise ValueError(
            f"lab: {word} matches several labs. Choose one of: {', '.join(lab.name for lab in labs)}"
        )
    return labs[0]
