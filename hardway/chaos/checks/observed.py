"""The observations of a user's application during one chaos run, from which the verdict is computed.

Times are the monotonic seconds at which the run observed something. NEVER marks an event that has not
happened.
"""

from __future__ import annotations

import bisect
import enum
import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from apimachinery.api import Pod, Service
from apimachinery.objects import Object
from hardway.why.chain import Chain, Ref

NEVER = math.inf
PROXY_DELAY = 3.0  # seconds until every kube-proxy has applied a change
OUTAGE_GAP = 2.0  # an outage ends after this many seconds without a lost request
DNS_DELAY = 1.0  # seconds until the clients of a headless Service see a change
HEALTH_CHECK_PERIOD = 5.0  # seconds; a load balancer adds a worker after one successful check
BALANCER_DELAY = 2 * HEALTH_CHECK_PERIOD  # it removes a worker after two failed checks


class Remark(NamedTuple):
    """A note for the report about one object, or about the whole run if `about` is None."""

    about: Ref | None
    text: str
    reason: str = ""  # a stable reason code, which the user can list to accept a skipped check
    diff: str = ""  # the difference between the two versions that the note refers to

    def __str__(self) -> str:
        return f"{self.about}: {self.text}" if self.about else self.text


@dataclass(slots=True)
class Period:
    start: float
    end: float = NEVER

    @property
    def seconds(self) -> float:
        return self.end - self.start


def join_outages(parts: Iterable[Period]) -> list[Period]:
    """Merge periods that are close enough to each other to count as one outage."""
    outages: list[Period] = []
    for part in sorted(parts, key=lambda each: each.start):
        if outages and part.start - outages[-1].end <= OUTAGE_GAP:
            outages[-1].end = max(outages[-1].end, part.end)
        else:
            outages.append(Period(part.start, part.end))
    return outages


def overlaps(periods: Iterable[Period], start: float, end: float) -> bool:
    """Return True if any of the periods overlaps the interval from `start` to `end`."""
    return any(period.start <= end and start < period.end for period in periods)


@dataclass(slots=True)
class Membership:
    """The periods in which one Service's EndpointSlices listed a pod, and listed it as ready.

    `ports` maps port names to numbers.
    """

    listed: list[Period] = field(default_factory=list)
    ready: list[Period] = field(default_factory=list)
    ports: dict[str, int] = field(default_factory=dict)


@dataclass(slots=True)
class PodHistory:
    """The observed lifecycle of one pod of a workload. A pod stops counting as ready when it is deleted."""

    workload: Ref
    pod: Pod  # its latest version
    scheduled: float = NEVER
    ready: list[Period] = field(default_factory=list)
    deleted: float = NEVER
    gone: float = NEVER
    created: float = 0.0
    services: dict[Ref, Membership] = field(default_factory=dict)  # each Service that ever listed it

    @property
    def node(self) -> str:
        return self.pod["spec"].get("nodeName", "")

    @property
    def is_ready(self) -> bool:
        return bool(self.ready) and self.ready[-1].end == NEVER

    def was_ready(self, at: float) -> bool:
        return overlaps(self.ready, at, at)

    def was_behind(self, service: Ref, start: float, end: float) -> bool:
        """Return True if the Service's EndpointSlices listed the pod at any time from `start` to `end`."""
        return service in self.services and overlaps(self.services[service].listed, start, end)

    def ready_behind(self, service: Ref) -> list[Period]:
        """Return the periods in which the pod was a ready endpoint of the Service, up to its deletion.

        An EndpointSlice follows a pod change with a small delay, and the two events may arrive in either
        order. The time of the pod change is used for both. Otherwise a pod that replaces another pod in time
        would appear to leave a gap.
        """

        def pod_time(at: float, changes: Iterable[float]) -> float:
            near = (change for change in changes if at - PROXY_DELAY <= change <= at + PROXY_DELAY)
            return min(near, key=lambda change: abs(change - at), default=at)

        found = []
        for period in self.services[service].ready:
            start = pod_time(period.start, (each.start for each in self.ready))
            end = min(pod_time(period.end, (each.end for each in self.ready)), self.deleted)
            if start < end:
                found.append(Period(start, end))
        return found


class Via(enum.StrEnum):
    """The route by which a request reaches a pod."""

    CLUSTER_IP = "cluster IP"
    DNS = "DNS"  # a headless Service
    LOAD_BALANCER = "load balancer"  # with `externalTrafficPolicy: Local`


class ServiceVersion(NamedTuple):
    until: float
    service: Service
    target_port: int | str


@dataclass(slots=True)
class Requests:
    """The requests sent to one port of a Service. `lost` holds the send times of the requests that failed."""

    service: Service
    port: int
    target_port: int | str
    sent: int = 0
    lost: list[float] = field(default_factory=list)
    via: Via = Via.CLUSTER_IP
    earlier: list[ServiceVersion] = field(default_factory=list)  # versions before an upgrade or rollback
    is_removed: bool = False  # an upgrade removed the port, so it gets no more requests
    unserved_at: float = NEVER  # when the run stopped waiting for the port after an upgrade
    only_connects: bool = False  # the port does not speak HTTP, so an accepted connection counts as success

    @property
    def versions(self) -> list[ServiceVersion]:
        return [*self.earlier, ServiceVersion(NEVER, self.service, self.target_port)]

    def version_at(self, at: float) -> ServiceVersion:
        return next(version for version in self.versions if at < version.until)

    @property
    def label(self) -> str:
        return str(self.port) if self.via == Via.CLUSTER_IP else f"{self.port} via {self.via}"

    @property
    def ref(self) -> Ref:
        return Ref.to(dict(self.service))

    @property
    def port_name(self) -> str:
        """Return the name under which EndpointSlices list this port."""
        ports = self.service["spec"]["ports"]
        return next(
            each.get("name", "") for each in ports if (each["port"], each["protocol"]) == (self.port, "TCP")
        )

    @property
    def address(self) -> str:
        return self.service["spec"]["clusterIP"]

    @property
    def longest_outage(self) -> float:
        return max((outage.seconds for outage in self.outages()), default=0.0)

    def outages(self) -> list[Period]:
        """Return the periods in which some or all requests were lost."""
        return join_outages(Period(at, at) for at in self.lost)


@dataclass(frozen=True, slots=True)
class Stall:
    """Records that a workload prevented a step from finishing. `chain` is the diagnosis by `hardway why`."""

    step: str  # start, job, rollout, drain, upgrade, rollback, move (from a lost worker) or recovery
    at: float
    workload: Ref
    chain: Chain
    node: str = ""  # the node that was drained or lost
    refusal: str = ""  # the API's response to the last eviction
    budgets: tuple[Object, ...] = ()  # the budgets that select the pod that could not be evicted


class Remedy(enum.Enum):
    """A manual fix by which an administrator makes a rejected upgrade succeed."""

    DELETE = enum.auto()  # delete the object and its pods
    ORPHAN = enum.auto()  # delete the object, but not its pods
    ADOPT = enum.auto()  # add Helm's label and annotations to the object
    CLIENT_SIDE = enum.auto()  # use client-side apply instead of server-side apply


class Refusal(NamedTuple):
    """A write of an upgrade or rollback that the API server or Helm's ownership check rejected."""

    step: str
    obj: Object
    message: str
    field: str
    old_manifest: Object | None = None  # None if the release did not have the object
    stored: Object | None = None  # the object as the run last saw it
    remedy: Remedy | None = None  # the fix that the run applied in order to continue


class FailedHook(NamedTuple):
    event: str  # such as pre-upgrade
    hook: Ref
    chain: Chain
    too_early_for: tuple[Ref, ...]  # the objects of its release that it needed before they existed


class Update(NamedTuple):
    """Records that an upgrade applied a new manifest to an existing object."""

    old_manifest: Object
    new_manifest: Object
    before: Object
    after: Object


@dataclass(frozen=True, slots=True, eq=False)
class Snapshot:
    """The state of the application at the end of its installation, upgrade or rollback.

    Each pod lists only the Services of which it was an endpoint at that moment.
    """

    step: str
    began: float
    objects: dict[Ref, Object]  # includes the custom resources that were skipped
    pods: list[PodHistory] = field(default_factory=list)
    # All such objects in the application's namespaces, regardless of who created them:
    claims: dict[Ref, Object] = field(default_factory=dict)
    policies: list[Object] = field(default_factory=list)
    namespaces: list[Object] = field(default_factory=list)
    is_complete: bool = True  # False if a rejected write or a failed hook ended the step early
    with_foreign_endpoints: set[Ref] = field(default_factory=set)  # Services that also route elsewhere

    def behind(self, service: Ref) -> list[PodHistory]:
        return [pod for pod in self.pods if service in pod.services]

    def has_some_pods(self, service: Ref) -> bool:
        """Return True if a Service selects only some of a workload's pods, such as a database's primary."""
        workloads = {pod.workload for pod in self.behind(service)}
        return any(pod.workload in workloads and service not in pod.services for pod in self.pods)


@dataclass(slots=True)
class Observed:
    """Everything that a run observed about the application.

    Entries in `unjudged` prevent the run from passing, while entries in `notes` are only informational.
    """

    objects: dict[Ref, Object] = field(default_factory=dict)  # as last written, including deleted objects
    server_side: bool = False  # the objects were written by server-side apply
    snapshots: list[Snapshot] = field(default_factory=list)
    pods: list[PodHistory] = field(default_factory=list)
    zones: dict[str, str] = field(default_factory=dict)  # by worker, for the workers that have a zone
    job_pods: list[PodHistory] = field(default_factory=list)
    requests: list[Requests] = field(default_factory=list)
    # Periods in which the run's own event loop was blocked.
    loop_lags: list[Period] = field(default_factory=list)
    stalls: list[Stall] = field(default_factory=list)
    refusals: list[Refusal] = field(default_factory=list)
    failed_hooks: list[FailedHook] = field(default_factory=list)
    updates: list[Update] = field(default_factory=list)
    self_admitting: set[str] = field(default_factory=set)  # fail-closed webhooks that match their own pods
    recovered: bool | None = None  # None if the run did not get that far
    unjudged: list[Remark] = field(default_factory=list)
    notes: list[Remark] = field(default_factory=list)
    assumptions: list[str] = field(default_factory=list)

    def object_at(self, ref: Ref, at: float) -> Object:
        """Return the object's desired version at time `at`, or its latest version if there was none then."""
        for snapshot in reversed(self.snapshots):
            if snapshot.began <= at and ref in snapshot.objects:
                return snapshot.objects[ref]
        return self.objects[ref]

    def lag_after(self, at: float, seconds: float) -> float:
        """Return the total event loop lag from time `at` until the loop had run for `seconds` without lag."""
        total = 0.0
        first = bisect.bisect_right(self.loop_lags, at, key=lambda lag: lag.end)
        for index in range(first, len(self.loop_lags)):
            lag = self.loop_lags[index]
            if lag.start > at + seconds + total:
                break
            total += lag.end - max(lag.start, at)
        return total

    @property
    def newest(self) -> Snapshot:
        """Return the snapshot of the application version that was given with `-f`."""
        found = (each for each in reversed(self.snapshots) if each.step != "rollback")
        return next(found, Snapshot("install", 0.0, self.objects))

    @property
    def not_started(self) -> set[Ref]:
        return {stall.workload for stall in self.stalls if stall.step == "start"}
