"""The order and grace periods in which pods terminate at node shutdown (KEP-2000, KEP-2712). Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from apimachinery.api import Pod
from kubelet.config.graceperiods import GracePeriod
from kubelet.pods.lifecycle import Refusal

MESSAGE = "Pod was terminated in response to imminent node shutdown."
REFUSED = Refusal("NodeShutdown", "Pod was rejected as the node is shutting down.")
NOT_READY = "node is shutting down"


@dataclass(frozen=True, slots=True)
class Step:
    """Pods that terminate together. The next step begins when they have stopped or `seconds` have passed."""

    pods: tuple[Pod, ...]
    seconds: float


def compute_steps(pods: Iterable[Pod], allowed: Sequence[GracePeriod]) -> list[Step]:
    """Group the pods by period, lowest priority first. Pods below every period belong to the lowest."""
    ordered = sorted(allowed)
    groups: list[list[Pod]] = [[] for _ in ordered]
    for pod in pods:
        priority = int(pod["spec"].get("priority") or 0)
        fitting = [index for index, period in enumerate(ordered) if period.priority <= priority]
        groups[fitting[-1] if fitting else 0].append(pod)
    return [
        Step(tuple(group), period.seconds) for group, period in zip(groups, ordered, strict=True) if group
    ]
