"""Observations of the test load's Deployments and Service, as a user would see them."""

from __future__ import annotations

from dataclasses import dataclass, field

LOOK_TIMEOUT = 5.0  # seconds


@dataclass(frozen=True, slots=True)
class Look:
    """A snapshot of the test Deployment's pods at one point in time.

    `nodes` maps the UID of each ready pod to its node. It is None if the API server did not respond.
    """

    at: float
    ready: int
    nodes: dict[str, str] | None
    restarts: dict[str, int] = field(default_factory=dict)  # container restarts, by node
    ready_since: dict[str, str] = field(default_factory=dict)  # `lastTransitionTime` of each ready pod


@dataclass
class Seen:
    """All snapshots of the test Deployment, and all Service requests as (time, worker, got a response)."""

    looks: list[Look] = field(default_factory=list)
    responses: list[tuple[float, str, bool]] = field(default_factory=list)


@dataclass(slots=True)
class Rollout:
    """The seconds until all nodes were Ready and until a new Deployment rolled out, or None if never."""

    nodes_ready: float | None = None
    rolled_out: float | None = None
    began: float = 0.0

    @property
    def parts(self) -> dict[str, float | None]:
        return {"nodes Ready": self.nodes_ready, "new Deployment": self.rolled_out}

    @property
    def done(self) -> bool:
        return None not in self.parts.values()
