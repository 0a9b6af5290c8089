"""Defines findings, and the `Judgement` in which the rules collect them."""

from __future__ import annotations

import re
from collections import defaultdict
from typing import NamedTuple

from deploy.advice import selected
from hardway.application.inputs.config import Accept, Config, Entry
from hardway.chaos.checks.observed import Remark
from hardway.chaos.checks.record import Run
from hardway.why.chain import Chain, Ref


class Cause(NamedTuple):
    """The cause of a finding and its recommended fix.

    `reason` is a stable code for scripts, and `field` is the path of the field to change in the object.
    """

    reason: str
    about: Ref
    text: str
    change: str
    field: str = ""
    assumed: str = ""  # an assumption behind the finding that the run did not observe
    diff: str = ""  # the change between the two versions that the finding refers to


class Finding(NamedTuple):
    cause: Cause
    evidence: tuple[str, ...]  # what happened in the run
    is_endless: bool = False  # a port never recovered, which the configuration cannot accept


class Judgement:
    """Collects the findings, notes and assumptions that the rules produce for one run."""

    def __init__(self, run: Run, config: Config) -> None:
        self.run = run
        self.config = config
        self.observed = run.application
        self.evidence: dict[Cause, list[str]] = defaultdict(list)
        self.allowed: dict[tuple[Cause, Entry], list[str]] = defaultdict(list)  # allowed by `outages`
        self.endless: set[Cause] = set()
        self.unjudged = list(self.observed.unjudged)
        self.notes = list(self.observed.notes)
        self.assumptions = list(self.observed.assumptions)

    def add(self, cause: Cause, seen: str) -> None:
        self.evidence[cause].append(seen)

    def cannot_judge(self, reason: str, about: Ref | None, text: str, diff: str = "") -> None:
        """Record something that the run could not judge. The user can accept it only if it has a `reason`."""
        self.unjudged.append(Remark(about, text.strip(), reason, diff))

    def acceptance(self, what: Cause | Remark) -> Accept | None:
        if what.about is None or what in self.endless:
            return None
        return self.config.acceptance(what.reason, what.about, what.diff, self.run.scenario.name)

    def note(self, about: Ref | None, text: str) -> None:
        self.notes.append(Remark(about, text))

    def known_cause(self, about: Ref, *reasons: str) -> Cause | None:
        """Return a cause with one of these reasons that an earlier rule found for the object, or None."""
        return next((each for each in self.evidence if each.about == about and each.reason in reasons), None)


def describe_chain(chain: Chain, *, with_advice: bool = False) -> str:
    """Describe the root cause in a `hardway why` diagnosis as text."""
    if not chain:
        return ""
    # Skip Nodes: after a scheduling failure, `why` would blame the cordon that this run has set.
    step = next((step for step in reversed(chain) if step.obj["kind"] != "Node"), chain[-1])
    words = " ".join(step.words.partition(" preemption:")[0].split()).rstrip(".")
    text = f"{Ref.to(step.obj)}: {step.title}" + (f" ({words})." if words else ".")
    # No command can reach a simulated cluster, so a pasted one would act on a real cluster.
    is_misleading = selected().made_by == "simulation" and re.search("`(hardway|kubectl) ", step.advice)
    return f"{text} {step.advice}".strip() if with_advice and not is_misleading else text
