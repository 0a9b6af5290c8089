"""Makes the slips that people make in a line of YAML. Pure."""

from __future__ import annotations

import random
import re
from collections.abc import Iterator
from typing import NamedTuple

from tests.real.slips.files import FILES

SLIPS_PER_FILE = 50
_LINE = re.compile(r"( *)(- )?(?:([\w-]+):(?: |$))?(.*)")
_OTHER_VALUES = {
    "true": "false",
    "false": "true",
    "0": "10255",
    "Webhook": "AlwaysAllow",
    "baseline": "privileged",
    "Metadata": "None",
    "Deny": "NoOpinion",
}


class Slip(NamedTuple):
    kind: str  # of the file
    cause: str
    line: str
    text: str  # the whole file

    def __str__(self) -> str:
        return f"{self.kind}: {self.cause}: {self.line!r}"


def generate(kind: str, seed: int) -> list[Slip]:
    """Different files, each with one slip."""
    chance = random.Random(f"{kind} {seed}")
    lines = FILES[kind].splitlines(keepends=True)
    slips = {}
    for index, line in enumerate(lines):
        for cause, changed in _slips_of(line.rstrip(), chance):
            text = "".join([*lines[:index], f"{changed}\n", *lines[index + 1 :]])
            if text != FILES[kind]:
                slips[text] = Slip(kind, cause, changed, text)
    return chance.sample(list(slips.values()), SLIPS_PER_FILE)


def _slips_of(line: str, chance: random.Random) -> Iterator[tuple[str, str]]:
    indent, dash, key, value = _LINE.findall(line)[0]
    yield "indentation", line.removeprefix("  ")
    yield "indentation", chance.choice([f"  {line}", line.lstrip()])
    if dash:
        yield "type", line.replace(dash, "  ", 1)
    if key:
        dropped = chance.randrange(len(key))
        yield "misspelt key", line.replace(key, key[:dropped] + key[dropped + 1 :], 1)
        yield "case of key", line.replace(key, _in_other_case(key), 1)
        yield "repeated key", f"{line}\n{indent}{' ' * len(dash)}{key}: {_OTHER_VALUES.get(value, value)}"
    if value:
        start = line.removesuffix(value)
        yield "case of value", start + _in_other_case(value)
        yield "type", start + _with_other_type(value)
        yield "type", start + chance.choice(["", "1", "true"])


def _in_other_case(text: str) -> str:
    return re.sub("[A-Za-z]", lambda letter: letter[0].swapcase(), text, count=1)


def _with_other_type(value: str) -> str:
    if value in ("true", "false") or value.isdigit():
        return f'"{value}"'
    return value.strip("[]") if value.startswith("[") else f"[{value}]"
