"""Defines the causes and notes that a live check adds to an explanation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from apimachinery.objects import Object
from deploy.bringup.finding import Finding, Topic
from hardway.probes.daemons import real_name
from hardway.why import components as by
from hardway.why.chain import Chain, Explanation, Step
from hardway.why.components import Component

PROGRAM = Component("the pod's program")
DECIDERS = {
    Topic.SERVICE_RULES: by.PROXY,
    Topic.POLICY_RULES: by.NETWORK_POLICY,
    Topic.DNS: by.DNS,
    Topic.POD_RANGE: Component("the CNI plugin"),
    Topic.LISTENER: PROGRAM,
}


def title_of(finding: Finding) -> str:
    text = f"On {finding.host}, {finding.text}" if finding.host else finding.text
    return (text[0].upper() + text[1:]).rstrip(".")


def step(obj: Object, finding: Finding, words: str = "", otherwise: Component | None = None) -> Step:
    """Convert a finding to a step.

    `otherwise` is the component to blame if the finding does not identify one.
    """
    decider = Component(real_name(finding.unit)) if finding.unit else otherwise or Component("the kernel")
    decider = next((each for topic, each in DECIDERS.items() if topic == finding.topic), decider)
    if finding.text.startswith("NetworkPolicy"):
        decider = by.NETWORK_POLICY
    return Step(obj, title_of(finding), decider, words, finding.fix)


@dataclass
class Outcome:
    """The result of a live check. Only the first cause is used.

    `reached` has the names and addresses of the hosts that the pod can connect to. The other fields are as in
    Explanation.
    """

    causes: Chain = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    checked: list[str] = field(default_factory=list)
    unchecked: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    missed: list[str] = field(default_factory=list)
    reached: list[str] = field(default_factory=list)

    def doubt(self, problem: Finding | str) -> None:
        """Report a failed check that does not prove a fault. It becomes a note, and rules out `healthy`."""
        text = problem if isinstance(problem, str) else f"{title_of(problem)}. {problem.fix}".strip()
        self.notes.append(text)
        self.failed.append(text)

    def added_to(self, explanation: Explanation) -> Explanation:
        """Return the explanation with this outcome merged in.

        The outcome's first cause becomes the root cause.
        """
        return replace(
            explanation,
            chain=[*explanation.chain, *self.causes[:1]],
            notes=_joined(explanation.notes, self.notes),
            failed=_joined(explanation.failed, self.failed),
            missed=_joined(explanation.missed, self.missed),
            checked=_joined(explanation.checked, self.checked),
            unchecked=_joined(explanation.unchecked, self.unchecked),
        )


def _joined(first: Sequence[str], second: Sequence[str]) -> list[str]:
    return list(dict.fromkeys([*first, *second]))
