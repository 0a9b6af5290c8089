"""What users saw of the Deployments and the Service of the load. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field

LOOK_TIMEOUT = 5.0  # seconds


@dataclass(frozen=True, slots=True)
class Look:
    """The state of the Deployment.

    `nodes` maps the uid of a ready pod to its node. It is None if the API did not respond.
    """

    at: float
    ready: int
    nodes: dict[str, str] | None
    restarts: dict[str, int] = field(default_factory=dict)  # of the containers on each node
    ready_since: dict[str, str] = field(default_factory=dict)  # `lastTransitionTime` of each ready pod


@dataclass
class Seen:
    """All states of the Deployment, and all requests to the Service (time, worker, True if it responded)."""

    looks: list[Look] = field(default_factory=list)
    responses: list[tuple[float, str, bool]] = field(default_factory=list)


@dataclass(slots=True)
class Rollout:
    """One measurement. Both results are seconds since its start, or None if the goal is not reached."""

    nodes_ready: float | None = None
    rolled_out: float | None = None
    began: float = 0.0

    @property
    def parts(self) -> dict[str, float | None]:
        return {"nodes Ready": self.nodes_ready, "new Deployment": self.rolled_out}

    @property
    def done(self) -> bool:
        return None not in self.parts.values()
