"""Damages a valid response of another party in one place, chosen by a seed.

The same seed does the same damage to all documents of one shape. So a response may hold a value of its
request, such as a UID, and our daemon and the real one still meet the same fault.
"""

from __future__ import annotations

import json
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

Path = tuple[str | int, ...]

# How often each fault is chosen. Huge and slow responses cost the most time.
WEIGHTS = {"wrong type": 40, "null": 15, "absent": 15, "repeated": 20, "huge": 5, "slow": 2, "cut off": 3}
FAULTS = tuple(WEIGHTS)
HUGE = 4 << 20  # bytes; more than the API server accepts in a request
_VALUES = (True, False, 0, 1, -1, 1.5, "", "false", "text", [], ["text"], [1], [None], [{}], {}, {"key": 1})


@dataclass(frozen=True)
class Damaged:
    fault: str
    description: str  # for the message of a failed test
    body: bytes

    @property
    def slow(self) -> bool:
        """True if the body is valid, and the test's server must hold it back."""
        return self.fault == "slow"


def damage(valid: Any, seed: int | str, faults: Sequence[str] = FAULTS) -> Damaged:
    """The JSON of `valid` with one of `faults`."""
    generator = random.Random(seed)
    [fault] = generator.choices(faults, [WEIGHTS[name] for name in faults])
    whole = json.dumps(valid).encode()
    if fault == "slow":
        return Damaged(fault, f"seed {seed}: slow", whole)
    if fault == "cut off":
        return Damaged(fault, f"seed {seed}: cut off", whole[: int(len(whole) * generator.random())])
    path, value = generator.choice(list(_places(valid, ())))
    texts = [json.dumps(each) for each in _replacements(fault, value, generator)]
    where = ".".join(map(str, path)) or "the document"
    description = f"seed {seed}: {where}: {fault}: " + ", then ".join(text[:40] for text in texts)
    return Damaged(fault, description, "".join(_write(valid, path, texts)).encode())


def _children(value: Any) -> list[tuple[str | int, Any]]:
    if isinstance(value, dict):
        return sorted(value.items())
    return list(enumerate(value)) if isinstance(value, list) else []


def _places(value: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    yield path, value
    for key, child in _children(value):
        yield from _places(child, (*path, key))


def _replacements(fault: str, value: Any, generator: random.Random) -> list[Any]:
    """The values that are written in place of one: none, one or two."""
    wrong = generator.choice([other for other in _VALUES if type(other) is not type(value)])
    if fault == "repeated":
        similar = generator.choice([other for other in (*_VALUES, None) if type(other) is type(value)])
        return generator.sample([value, generator.choice([value, similar, wrong, None])], 2)
    if fault == "huge":
        return [_huge(value, generator)]
    return {"wrong type": [wrong], "null": [None], "absent": []}[fault]


def _huge(value: Any, generator: random.Random) -> Any:
    if isinstance(value, str):
        return "x" * generator.choice([100_000, HUGE])
    if isinstance(value, list):
        return value * 1000
    if isinstance(value, dict):
        return {**value, "padding": "x" * HUGE}
    return generator.choice([2**31, 2**63, 10**30, 1e300])


def _write(value: Any, path: Path, texts: list[str]) -> list[str]:
    """The JSON of `value`, with `texts` at `path`. No library writes a key twice."""
    if not path:
        return texts
    members = []
    for key, child in _children(value):
        prefix = f"{json.dumps(key)}:" if isinstance(value, dict) else ""
        written = _write(child, path[1:], texts) if key == path[0] else [json.dumps(child)]
        members += [prefix + text for text in written]
    inside = ",".join(members)
    return ["{" + inside + "}" if isinstance(value, dict) else f"[{inside}]"]
