"""The record of an application in one run. The verdict is made from this alone. Pure.

Times are monotonic seconds, at which the run saw something. NEVER stands for what has not happened.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import NamedTuple

from apimachinery.api import Pod, Service
from apimachinery.objects import Object
from hardway.why.chain import Chain, Ref

NEVER = math.inf
PROXY_DELAY = 3.0  # seconds in which every kube-proxy follows a change
OUTAGE_GAP = 2.0  # seconds without a loss that end an outage


class Remark(NamedTuple):
    """Something about one object, or about the whole run."""

    about: Ref | None
    text: str

    def __str__(self) -> str:
        return f"{self.about}: {self.text}" if self.about else self.text


@dataclass(slots=True)
class Period:
    start: float
    end: float = NEVER

    @property
    def seconds(self) -> float:
        return self.end - self.start


@dataclass(slots=True)
class PodHistory:
    """One pod of a workload. It no longer counts as ready once it is deleted."""

    workload: Ref
    pod: Pod  # its latest version
    scheduled: float = NEVER
    ready: list[Period] = field(default_factory=list)
    deleted: float = NEVER
    gone: float = NEVER

    @property
    def node(self) -> str:
        return self.pod["spec"].get("nodeName", "")

    @property
    def is_ready(self) -> bool:
        return bool(self.ready) and self.ready[-1].end == NEVER

    def was_ready(self, at: float) -> bool:
        return any(period.start <= at < period.end for period in self.ready)


@dataclass(slots=True)
class Requests:
    """The requests to one port of a Service. `lost` has the times at which the lost ones were sent."""

    service: Service
    port: int
    target_port: int | str
    sent: int = 0
    lost: list[float] = field(default_factory=list)

    @property
    def ref(self) -> Ref:
        return Ref.to(dict(self.service))

    @property
    def address(self) -> str:
        return self.service["spec"]["clusterIP"]

    def outages(self) -> list[Period]:
        """The periods in which some or all requests were lost."""
        periods: list[Period] = []
        for at in sorted(self.lost):
            if periods and at - periods[-1].end <= OUTAGE_GAP:
                periods[-1].end = at
            else:
                periods.append(Period(at, at))
        return periods


@dataclass(frozen=True, slots=True)
class Stall:
    """A workload has kept a step from ending. `chain` is what `hardway why` said about it then."""

    step: str  # rollout, drain or recovery
    at: float
    workload: Ref
    chain: Chain
    node: str = ""  # that was drained
    refusal: str = ""  # the API's response to the last eviction
    budgets: tuple[Object, ...] = ()  # those that select the pod that could not be evicted


@dataclass(slots=True)
class Observed:
    """`unjudged` keeps a run from passing. `notes` do not."""

    objects: dict[Ref, Object] = field(default_factory=dict)  # as stored before the first fault
    pods: list[PodHistory] = field(default_factory=list)
    requests: list[Requests] = field(default_factory=list)
    stalls: list[Stall] = field(default_factory=list)
    recovered: bool | None = None  # None if the run did not get so far
    unjudged: list[Remark] = field(default_factory=list)
    notes: list[Remark] = field(default_factory=list)
    assumptions: list[str] = field(default_factory=list)
