"""Pastes the README's commands into a terminal, and compares their output with what the page shows."""

from __future__ import annotations

import re
from typing import NamedTuple

from hardway.labs import pattern
from hardway.labs.session import Session
from tests.support import pages


class Block(NamedTuple):
    commands: str
    shown: str = ""


def blocks(page: str) -> list[Block]:
    return [Block(*found) for found in pages.WITH_OUTPUT.findall(page)]


def as_pattern(shown: str) -> str:
    """The README shows an excerpt of one run. Other runs have other numbers."""
    lines = [re.sub(r"\d+", "<number>", line).replace("…", "<any>") for line in shown.splitlines()]
    return "\n".join([pattern.GAP, *lines, pattern.GAP])


def paste(terminal: Session, block: Block, timeout: float) -> str:
    """Run a block and print its output. Returns how the result differs from the page, or ""."""
    print(f"$ {block.commands.strip()}")
    outcome = terminal.run(block.commands, timeout=timeout)
    print(outcome.output)
    code, _, command = outcome.failed.partition(" ")
    # The example application has a finding, for which the exit code is 1.
    expected = "1" if "maintenance" in block.commands else ""
    if code != expected:
        return f"exit code {code or 0}, not {expected or 0}: {command or block.commands.strip()}"
    if pattern.compare(as_pattern(block.shown), outcome.output) is not None:
        return f"the output differs from the page: {block.commands.strip()}"
    return ""
