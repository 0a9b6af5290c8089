"""Defines a finding, and the collection to which each rule adds its own."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from hardway.chaos.application.inputs.config import Accept, Config, Entry
from hardway.chaos.checks.observed import Remark
from hardway.chaos.checks.record import Run
from hardway.why.chain import Chain, Ref


class Cause(NamedTuple):
    """`reason` is a fixed word for scripts. `field` is the path of what should change in the object."""

    reason: str
    about: Ref
    text: str
    change: str
    field: str = ""
    assumed: str = ""  # what the finding rests on, and no run has seen
    diff: str = ""  # the change between two versions that it is about


class Finding(NamedTuple):
    cause: Cause
    evidence: tuple[str, ...]  # what happened in the run
    is_endless: bool = False  # a port did not serve again, which no entry can accept


class Judgement:
    """One run, and what the rules have found in it so far."""

    def __init__(self, run: Run, config: Config) -> None:
        self.run = run
        self.config = config
        self.observed = run.application
        self.evidence: dict[Cause, list[str]] = defaultdict(list)
        self.allowed: dict[tuple[Cause, Entry], list[str]] = defaultdict(list)  # by an entry of `outages`
        self.endless: set[Cause] = set()
        self.unjudged = list(self.observed.unjudged)
        self.notes = list(self.observed.notes)
        self.assumptions = list(self.observed.assumptions)

    def add(self, cause: Cause, seen: str) -> None:
        self.evidence[cause].append(seen)

    def cannot_judge(self, reason: str, about: Ref | None, text: str, diff: str = "") -> None:
        """Without a reason, the user cannot accept it."""
        self.unjudged.append(Remark(about, text.strip(), reason, diff))

    def acceptance(self, what: Cause | Remark) -> Accept | None:
        if what.about is None or what in self.endless:
            return None
        return self.config.acceptance(what.reason, what.about, what.diff, self.run.scenario.name)

    def note(self, about: Ref | None, text: str) -> None:
        self.notes.append(Remark(about, text))

    def known_cause(self, about: Ref, *reasons: str) -> Cause | None:
        """An earlier rule may have found the flaw behind a symptom."""
        return next((each for each in self.evidence if each.about == about and each.reason in reasons), None)


def describe_chain(chain: Chain, *, with_advice: bool = False) -> str:
    """The first cause that `why` has found, in sentences."""
    if not chain:
        return ""
    # Behind the scheduler's refusal, `why` goes on to the cordon, which is our own.
    step = next((step for step in reversed(chain) if step.obj["kind"] != "Node"), chain[-1])
    words = " ".join(step.words.partition(" preemption:")[0].split()).rstrip(".")
    text = f"{Ref.to(step.obj)}: {step.title}" + (f" ({words})." if words else ".")
    return f"{text} {step.advice}".strip() if with_advice else text
