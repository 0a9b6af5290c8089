"""Makes slips from the blocks of the pages: skipped, repeated, mistyped, or run on the wrong host."""

from __future__ import annotations

import random
import re
from dataclasses import dataclass

from hardway.labs import text
from hardway.labs.check import marks
from hardway.labs.check.marks import Step
from hardway.labs.text import Command, Lab

LABS = [lab for lab in text.load()[:13] if lab.name != "01"]  # lab 01 changes nothing
WITHOUT_DAEMONS = LABS[1:5]
WITHOUT_WORK = ("Your host", "Look at", "Verify", "Clean up")
SKIPPED, REPEATED, MISTYPED, WRONG_HOST = "skipped", "repeated", "mistyped", "wrong host"
HOSTS = re.compile(r"\b(?:on|put|send) (all|controllers|workers|balancer|router|(?:controller|worker)-\d)\b")
WORD = re.compile(r"[A-Za-z]{4,}|\b10\.\d+\.\d+\.\d+")


@dataclass(frozen=True)
class Slip:
    step: Step
    block: Command
    kind: str
    pasted: tuple[str, ...]
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.step.lab.path.name}:{self.block.line} {self.kind} {self.detail}"


def blocks_by_step(lab: Lab) -> dict[Step, list[Command]]:
    found: dict[Step, list[Command]] = {}
    for block in lab.commands:
        if not block.manual:
            found.setdefault(marks.step_at(lab, block.line), []).append(block)
    return found


def generate(seed: int, count: int) -> list[Slip]:
    """One slip for each step of a lab with daemons. The others are for the labs that cost little."""
    chance, slips, cheap = random.Random(seed), [], []
    for lab in LABS:
        for step, blocks in blocks_by_step(lab).items():
            if step.title in WITHOUT_WORK:
                continue
            if lab in WITHOUT_DAEMONS:
                cheap += [(step, block) for block in blocks]
            else:
                [block] = chance.choices(blocks, [len(block.text) for block in blocks])
                slips.append(_slip(chance, step, block))
    while len(slips) < count:
        [(step, block)] = chance.choices(cheap, [len(block.text) for _, block in cheap])
        if (slip := _slip(chance, step, block)) not in slips:
            slips.append(slip)
    return slips


def _slip(chance: random.Random, step: Step, block: Command) -> Slip:
    # The wrong host of lab 00 would be the machine itself, so it has none.
    hosts = list(HOSTS.finditer(block.text))
    [kind] = chance.choices([SKIPPED, REPEATED, MISTYPED, WRONG_HOST], [2, 1, 4, 3 if hosts else 0])
    if kind in (SKIPPED, REPEATED):
        return Slip(step, block, kind, (block.text, block.text) if kind == REPEATED else ())
    if kind == WRONG_HOST:
        match = chance.choice(hosts)
        start, end = match.span(1)
        wrong = chance.choice(
            [host for host in ("controller-0", "controller-1", "worker-0") if host != match[1]]
        )
    else:
        # An empty variable could turn a path into one of the machine's root.
        variables = re.findall(r"\$\{?(\w+)", step.lab.path.read_text())
        match = chance.choice([word for word in WORD.finditer(block.text) if word[0] not in variables])
        start, end = match.span()
        wrong = _mistyped(chance, match[0])
    pasted = block.text[:start] + wrong + block.text[end:]
    return Slip(step, block, kind, (pasted,), f"{wrong!r} in {pasted[max(start - 25, 0) : end + 15]!r}")


def _mistyped(chance: random.Random, word: str) -> str:
    if word[-1].isdigit():
        return word[:-1] + str((int(word[-1]) + 3) % 10)
    position = chance.randrange(1, len(word))
    return word[:position] + word[position + 1 :]
