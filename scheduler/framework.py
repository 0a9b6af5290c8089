"""The scheduling framework: the plugin interfaces, and the types for results and scores.

The extension points are those of the Kubernetes scheduling framework (KEP-624). Here one call of a filter
checks many nodes, and one call of a score rates all feasible nodes. The deciding points (PreEnqueue to Score,
and PostFilter, which returns a plan) are pure: plugins keep only their configuration and decide from the pod
and the columns. The loop calls the acting points (Reserve to PostBind).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Flag, auto
from typing import TYPE_CHECKING, Any, Protocol

import numpy as np
from numpy.typing import NDArray

from apimachinery.objects import Object
from componentbase import deprecated
from scheduler.columns import Columns, Rows
from scheduler.labelcolumn import Mask
from scheduler.podinfo import PodInfo

MAX_SCORE = 100
Scores = NDArray[np.float64]


class ClusterEvent(Flag):
    """Changes that can make an unschedulable pod schedulable (queueing hints, KEP-4247)."""

    NODE_ADDED = auto()
    NODE_ALLOCATABLE = auto()
    NODE_LABELS = auto()
    NODE_TAINTS = auto()
    NODE_FEATURES = auto()
    POD_REMOVED = auto()
    POD_PLACED = auto()
    NAMESPACE_LABELS = auto()
    VOLUMES = auto()
    NODE_CHANGED = NODE_ADDED | NODE_ALLOCATABLE | NODE_LABELS | NODE_TAINTS


NOTHING = ClusterEvent(0)
Nominated = Sequence[tuple[PodInfo, str]]  # pods with their nominated nodes


class Rng(Protocol):
    """A source of random numbers. It is an argument, so that decisions can be replayed."""

    def randrange(self, stop: int, /) -> int: ...


@dataclass(frozen=True, slots=True)
class FilterResult:
    """A filter's result for the given rows, in their order.

    `passes` marks accepted rows, `reasons` explains a refused one. `final` marks failures that removing pods
    cannot cure (UnschedulableAndUnresolvable), for all rows or row by row. `kinds` groups rows that fail for
    the same reasons; None means that all do.
    """

    passes: Mask
    reasons: Callable[[int], Sequence[str]]
    final: bool | Callable[[int], bool] = False
    kinds: Callable[[NDArray[np.intp]], NDArray[np.int64]] | None = None

    def is_final(self, position: int) -> bool:
        return self.final if isinstance(self.final, bool) else self.final(position)


@dataclass(frozen=True, slots=True)
class Refusal:
    """A PreFilter's refusal of all nodes at once, or of all nodes except those in `but`."""

    plugin: str
    reason: str
    final: bool = True
    but: frozenset[str] = frozenset()


class Plugin(Protocol):
    """The base of every plugin. Each further method is one extension point."""

    @property
    def name(self) -> str: ...


class QueueSort(Plugin, Protocol):
    def sort_key(self, pod: PodInfo, added: float) -> tuple[float, ...]:
        """Smaller keys come first; `added` is the time in seconds when the pod was queued."""


class PreEnqueue(Plugin, Protocol):
    def pre_enqueue(self, pod: PodInfo) -> str | None:
        """The reason why the pod may not be queued yet; None when it may."""


class Refuser(Plugin, Protocol):
    """A plugin that can make a pod unschedulable; `events` may make it schedulable again."""

    @property
    def events(self) -> ClusterEvent: ...


class PreFilter(Refuser, Protocol):
    def pre_filter(self, pod: PodInfo, nodes: Columns) -> Refusal | None:
        """Refuse the pod before any node is checked."""


class Filter(Refuser, Protocol):
    """A hard constraint. `local_filter`: the result on a row depends only on that row and the pod."""

    @property
    def local_filter(self) -> bool: ...

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        """Check the rows; None when the plugin has nothing to check for this pod."""


class PreScore(Plugin, Protocol):
    def pre_score(self, pod: PodInfo, nodes: Columns) -> bool:
        """True if this plugin has anything to rate; False skips `score`."""


class Score(Plugin, Protocol):
    """A preference. `local_score`: the score of a row depends only on that row and the pod."""

    @property
    def local_score(self) -> bool: ...

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        """Rate the rows from 0 to MAX_SCORE. A single number applies to all; None means nothing to rate."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a PostFilter: a message, and perhaps a plan."""

    message: str
    node: str = ""
    victims: tuple[PodInfo, ...] = ()
    lowered: tuple[PodInfo, ...] = ()  # less important pods that lose this nominated node
    waits: bool = False  # the pod did not look for victims, so it keeps the node that it has


class PostFilter(Plugin, Protocol):
    def post_filter(
        self,
        profile: Profile,
        pod: PodInfo,
        nodes: Columns,
        failures: Failures,
        nominated: Nominated,
        rng: Rng,
    ) -> Outcome:
        """Look for a way to place a pod that fits on no node."""


class Handle(Protocol):
    """The parts of the scheduler that acting plugins may use."""

    @property
    def columns(self) -> Columns: ...

    async def bind_pod(self, pod: PodInfo, node: str) -> None:
        """Create the pod's binding."""

    async def get(self, gvr: Any, name: str, namespace: str | None = None) -> Object: ...

    async def update(self, gvr: Any, obj: Object) -> Object: ...

    async def changed(self, pod: PodInfo, ready: Callable[[], bool], seconds: float) -> None:
        """Wait until `ready()` is true, without holding up other pods. Raises TimeoutError.

        It is checked after every change of nodes and volumes. The binding cycle stops if the pod is deleted.
        """


class PluginError(Exception):
    """A PreBind or Bind plugin has failed. The pod is tried again after back-off."""


class Reserve(Plugin, Protocol):
    def reserve(self, pod: PodInfo, node: str, nodes: Columns) -> str | None:
        """Reserve other resources that the pod needs, such as volumes. A text is a refusal."""

    def unreserve(self, pod: PodInfo, node: str, nodes: Columns) -> None:
        """Undo the reservation. It does nothing if there is none."""


@dataclass(frozen=True, slots=True)
class Permission:
    """A Permit's result: allowed (the default), refused with a `reason`, or wait for up to `wait` seconds."""

    reason: str = ""
    wait: float = 0.0


class Permit(Plugin, Protocol):
    def permit(self, pod: PodInfo, node: str) -> Permission: ...


class PreBind(Plugin, Protocol):
    """It may also have `pre_bind_pre_flight(pod, nodes)`, which returns True if `pre_bind` has work to do."""

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        """Prepare the binding. Raises PluginError or the client's errors."""


class Bind(Plugin, Protocol):
    async def bind(self, handle: Handle, pod: PodInfo, node: str) -> bool:
        """Bind the pod; False leaves it to the next plugin."""


class PostBind(Plugin, Protocol):
    def post_bind(self, pod: PodInfo, node: str) -> None:
        """Called after the pod is bound."""


# Extension point in the configuration file -> the method that implements it.
POINTS: Mapping[str, str] = {
    "queueSort": "sort_key",
    "preEnqueue": "pre_enqueue",
    "preFilter": "pre_filter",
    "filter": "filter",
    "postFilter": "post_filter",
    "preScore": "pre_score",
    "score": "score",
    "reserve": "reserve",
    "permit": "permit",
    "preBind": "pre_bind",
    "bind": "bind",
    "postBind": "post_bind",
}


@dataclass(frozen=True, eq=False)
class Profile:
    """The plugins for one scheduler name, in order; scores have weights."""

    scheduler_name: str
    queue_sort: QueueSort
    filters: tuple[Filter, ...]
    scores: tuple[tuple[Score, int], ...]
    pre_enqueues: tuple[PreEnqueue, ...] = ()
    pre_filters: tuple[PreFilter, ...] = ()
    post_filters: tuple[PostFilter, ...] = ()
    pre_scores: tuple[PreScore, ...] = ()
    reserves: tuple[Reserve, ...] = ()
    permits: tuple[Permit, ...] = ()
    pre_binds: tuple[PreBind, ...] = ()
    binds: tuple[Bind, ...] = ()
    post_binds: tuple[PostBind, ...] = ()

    def __post_init__(self) -> None:
        split = object.__setattr__
        split(self, "local_filters", tuple(each for each in self.filters if each.local_filter))
        split(self, "wide_filters", tuple(each for each in self.filters if not each.local_filter))
        split(self, "local_scores", tuple(each for each in self.scores if each[0].local_score))
        split(self, "wide_scores", tuple(each for each in self.scores if not each[0].local_score))

    local_filters: tuple[Filter, ...] = field(init=False)
    wide_filters: tuple[Filter, ...] = field(init=False)
    local_scores: tuple[tuple[Score, int], ...] = field(init=False)
    wide_scores: tuple[tuple[Score, int], ...] = field(init=False)

    def gate(self, pod: PodInfo) -> str | None:
        """The reason why the pod may not be queued yet; None when it may."""
        for plugin in self.pre_enqueues:
            reason = plugin.pre_enqueue(pod)
            if reason is not None:
                return reason
        return None


@dataclass(slots=True)
class Explanation:
    """The reasons for a decision, for every node. It holds no reference to the columns."""

    node_names: dict[int, str]
    failed_by: dict[int, str] = field(default_factory=dict)
    reasons: dict[int, tuple[str, ...]] = field(default_factory=dict)
    scores: dict[str, dict[int, float]] = field(default_factory=dict)
    totals: dict[int, float] = field(default_factory=dict)


@dataclass(slots=True)
class Failures:
    """The reasons for a refusal: counted reasons, refusing plugins, and rows where removing pods may help."""

    counts: dict[str, int] = field(default_factory=dict)
    rejected_by: set[str] = field(default_factory=set)
    curable: list[int] = field(default_factory=list)
    refusal: str = ""  # a PreFilter's reason, which applies to all nodes


@dataclass(frozen=True, slots=True)
class Decision:
    """The node for a pod, or the reasons why there is none."""

    node: str | None
    feasible: int
    total: int
    failures: Failures

    @property
    def rejected_by(self) -> set[str]:
        """Plugins that refused at least one node."""
        return self.failures.rejected_by

    @property
    def message(self) -> str:
        """The text of kube-scheduler (framework.FitError)."""
        if not self.total:
            return "no nodes available to schedule pods"
        return fit_error(self.total, self.failures.counts, self.failures.refusal)


def fit_error(total: int, counts: Mapping[str, int], refusal: str = "") -> str:
    """`0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.`"""
    listed = refusal or ", ".join(sorted(f"{count} {reason}" for reason, count in counts.items()))
    head = f"0/{total} nodes are available"
    return f"{head}: {listed}." if listed else f"{head}:"


if not TYPE_CHECKING:  # mypy would accept any name from a module with `__getattr__`
    __getattr__ = deprecated.renamed_in(__name__)
