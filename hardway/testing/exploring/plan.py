"""Chooses which faults to try, based on the operator's requests in fault-free runs. Does no I/O."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from hardway.testing.faults.rules import REVIEW_GROUPS, WRITES, Fault, Request

AT_WRITES = {
    "kill": "the operator is killed just after",
    "lose": "the response is lost for",
    "conflict": "a conflict is returned for",
    "stale": "the watch is held back at",
    "error": "a 500 error is returned for",
}
AT_STEPS = {
    "down": "the operator is down during",
    "restart": "the operator is killed and restarted after",
}
KINDS = (*AT_WRITES, *AT_STEPS)
DEFAULT_KINDS = ("kill", "lose", "conflict", "stale", "down", "restart")
IGNORED_RESOURCES = ("events", "leases")
"""Resources that are written constantly, and are ignored when results are compared."""


def is_kept(group: str, resource: str) -> bool:
    """Return True if a resource holds lasting state, unlike Events, Leases and token or access reviews."""
    return bool(resource) and resource not in IGNORED_RESOURCES and group not in REVIEW_GROUPS


@dataclass(frozen=True, slots=True)
class AtWrite:
    """A trial that injects a fault at the `nth` matching request of a step. Step 0 is operator startup."""

    kind: str
    step: int
    verb: str
    target: str
    nth: int

    def __str__(self) -> str:
        return f"{self.kind}:{self.step}:{self.verb}:{self.target}:{self.nth}"

    @property
    def title(self) -> str:
        when = f"in step {self.step}" if self.step else "at the start"
        return f"{AT_WRITES[self.kind]} {self.verb} {self.nth} of {self.target} {when}"

    def faults(self, hold: float) -> list[Fault]:
        """Return the faults to set when the step begins.

        A stale watch has its events delayed for `hold` seconds.
        """
        do = {"kill": "crash", "lose": "lose", "stale": "hold"}.get(self.kind, "answer")
        status = {"conflict": 409, "error": 500}.get(self.kind)
        seconds = hold if do == "hold" else None
        return [Fault(do, self.verb, self.target, skip=self.nth - 1, status=status, seconds=seconds)]


@dataclass(frozen=True, slots=True)
class AtStep:
    """A trial that keeps the operator down during a step, or kills and restarts it after the step."""

    kind: str
    step: int

    def __str__(self) -> str:
        return f"{self.kind}:{self.step}"

    @property
    def title(self) -> str:
        return f"{AT_STEPS[self.kind]} step {self.step}"


@dataclass(frozen=True, slots=True)
class Given:
    """A trial that injects the faults that the scenario file lists for a step."""

    step: int
    named: tuple[Fault, ...]

    def __str__(self) -> str:
        return f"given:{self.step}"

    @property
    def title(self) -> str:
        return f"step {self.step} has its faults ({'; '.join(map(str, self.named))})"

    def faults(self, hold: float) -> list[Fault]:
        return [
            replace(each, seconds=hold) if each.do == "hold" and each.seconds is None else each
            for each in self.named
        ]


Trial = AtWrite | AtStep | Given


def named(text: str, given: Sequence[Given], steps: int) -> Trial:
    """Parse a trial name such as `lose:1:create:configmaps:1`. Raises ValueError if it is invalid."""
    match text.strip().split(":"):
        case [kind, step, verb, target, nth] if kind in AT_WRITES and verb in WRITES and target:
            if step.isdecimal() and int(step) <= steps and nth.isdecimal() and int(nth):
                return AtWrite(kind, int(step), verb, target, int(nth))
        case [kind, step] if kind in AT_STEPS and step.isdecimal() and 1 <= int(step) <= steps:
            return AtStep(kind, int(step))
    for each in given:
        if str(each) == text.strip():
            return each
    raise ValueError(
        f"{text!r} is not a trial of this scenario; a trial name looks like lose:1:create:configmaps:1"
    )


def trials(steps: Sequence[Sequence[Request]], kinds: Collection[str]) -> list[Trial]:
    """Return all possible trials of the given kinds, in step order, from the requests of a fault-free run."""
    watched = {each.target for requests in steps for each in requests if each.verb == "watch"}
    found: list[AtWrite | AtStep] = []
    for step, requests in enumerate(steps):
        found += _write_trials(step, requests, watched)
    if found:  # an operator that never writes would pass these trials without being exercised at all
        found += [AtStep(kind, step) for step in range(1, len(steps)) for kind in AT_STEPS]
    found.sort(key=lambda trial: trial.step)
    return [trial for trial in found if trial.kind in kinds]


def _write_trials(step: int, requests: Sequence[Request], watched: set[str]) -> Iterator[AtWrite]:
    """Yield the trials for each write in one step.

    Faults injected after a request count only successful requests, while faults injected before it count all.
    """
    sent: Counter[tuple[str, str]] = Counter()
    passed: Counter[tuple[str, str]] = Counter()
    for request in requests:
        sent[key := (request.verb, request.target)] += 1
        passed[key] += request.status < 400
        if not (request.wrote and is_kept(request.group, request.resource)):
            continue
        yield AtWrite("kill", step, *key, passed[key])
        yield AtWrite("lose", step, *key, passed[key])
        if request.conditional:
            yield AtWrite("conflict", step, *key, sent[key])
        if request.target.partition("/")[0] in watched:
            yield AtWrite("stale", step, *key, sent[key])
        yield AtWrite("error", step, *key, sent[key])


def choose(possible: Sequence[Trial], budget: int, seed: int) -> list[Trial]:
    """Randomly select at most `budget` trials, keeping their order.

    A larger budget with the same seed selects a superset.
    """
    drawn = sorted(possible, key=lambda trial: random.Random(f"{seed} {trial}").random())
    chosen = set(drawn[:budget])
    return [trial for trial in possible if trial in chosen]
