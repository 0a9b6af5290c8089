"""Collects the simulated user's actions, and tracks the time at which the next action is scheduled."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import NamedTuple

from apimachinery.objects import Object
from hardway.simulation.user.actions import Action, Verb

BETWEEN_REQUESTS = 0.1  # seconds
DELAYS = (0.0, 1.0, 8.0, 20.0)  # seconds until the user reverts a change


class Target(NamedTuple):
    kind: str
    name: str
    namespace: str = ""


class Script:
    def __init__(self, random: Random, nodes: Sequence[str]) -> None:
        self.random = random
        self.nodes = nodes
        self.now = 0.0
        self.actions: list[Action] = []

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick_node(self) -> Target:
        return Target("Node", self.random.choice(self.nodes))

    def pick_delay(self) -> float:
        return self.random.choice(DELAYS)

    def add(
        self,
        verb: Verb,
        target: Target,
        body: Object,
        *,
        later: float = 0.0,
        comment: str = "",
        moment: str = "",
    ) -> None:
        """Append an action that runs `later` seconds from now, or when the situation `moment` occurs.

        The following actions do not wait for it.
        """
        at = round(self.now + later, 2)
        self.actions.append(Action(at, verb, *target, body, comment=comment, moment=moment))
        self.now += BETWEEN_REQUESTS
