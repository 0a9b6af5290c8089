"""The scheduling framework (KEP-624): all rules are plugins, which the scheduler asks at fixed points.

    in the queue       PreEnqueue, QueueSort                         `queue`
    in the decision    PreFilter, Filter, PreScore, Score            `core`
    if no node fits    PostFilter                                    `loop`
    in the binding     Reserve, Permit, PreBind, Bind, PostBind      `binding`

Each such *extension point* is a protocol below. A plugin inherits from none: it only has the methods.

Upstream calls a plugin once for each node. Yours can have that form too (`pernode`), but Python makes it slow
for thousands of nodes. So a built-in plugin gets all nodes as `Columns`, and the `rows` that it should judge.
It returns a numpy array with one value for each of those.

Invariants:

* Up to PostFilter, plugins are pure. They keep only their configuration, and leave the columns as they were.
  So they can be asked again, for an explanation or to try out a preemption.
* A *local* result depends only on one node, the pods on it, and what the plugin declares that it reads from
  the pod (`Sign`). It is cached until that node changes. All other results count as *cross-node*, and are
  computed for each pod.

Upstream: k8s.io/kube-scheduler/framework/interface.go.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Flag, auto
from functools import cached_property
from typing import Any, Protocol, runtime_checkable

import numpy as np
from numpy.typing import NDArray

from apimachinery.api import ResourceClaim
from apimachinery.objects import AnyObject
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
    NODE_ANNOTATIONS = auto()
    POD_REMOVED = auto()  # room was freed, also by a resize or a failed binding
    POD_PLACED = auto()  # a pod was bound, or a bound one has changed
    NAMESPACE_LABELS = auto()
    VOLUMES = auto()  # any object of storage
    DEVICES = auto()  # any object of dynamic resource allocation
    DEVICE_CLASSES = auto()  # a class can provide an extended resource
    NODE_CHANGED = NODE_ADDED | NODE_ALLOCATABLE | NODE_LABELS | NODE_TAINTS


NOTHING = ClusterEvent(0)
ANY_EVENT = ~NOTHING
# Pods that wait for the room that their preemption makes, each with the name of its node.
Nominated = Sequence[tuple[PodInfo, str]]
# The decision has no clock. It calls this with the extension point that it has just spent time on.
Lap = Callable[[str], None]


def untimed(point: str) -> None:
    """Do nothing. This is the default `Lap` callback, for callers that record no timing metrics."""


class Rng(Protocol):
    """A source of random numbers. It is an argument, so that decisions can be replayed."""

    def randrange(self, stop: int, /) -> int: ...


@dataclass(frozen=True, slots=True)
class FilterResult:
    """A Filter plugin's result for many nodes. A *position* is an index into the rows that it was given.

    The fields other than `passes` are needed only to explain a rejection, so they are computed lazily by
    functions.
    """

    passes: Mask
    reasons: Callable[[int], Sequence[str]]  # for a refused position; they appear in the pod's events
    # True if evicting pods would not help, for all positions or for one (UnschedulableAndUnresolvable).
    final: bool | Callable[[int], bool] = False
    # A number for each refused position. `reasons` and `final` are asked once for each number. Without
    # this function they are asked once in all, so a filter with several reasons needs it.
    kinds: Callable[[NDArray[np.intp]], NDArray[np.int64]] | None = None
    # The refused positions that the filter could not judge. One that earlier filters pass fails the attempt.
    errors: Sequence[int] = ()
    exception: Callable[[int], Exception | None] | None = None  # behind such an error; the log shows it

    def is_final(self, position: int) -> bool:
        """True if preemption should skip the node at this position."""
        if isinstance(self.final, bool):
            return self.final
        return self.final(position)


@dataclass(frozen=True, slots=True)
class Refusal:
    """A PreFilter plugin's rejection of all nodes at once, other than those in `except_nodes`."""

    plugin: str
    reason: str
    final: bool = True  # evicting pods would not help
    # These stay candidates (PreFilterResult.NodeNames). The plugin's filter must refuse the others too.
    except_nodes: frozenset[str] = frozenset()

    def as_filter_result(self, nodes: Columns) -> FilterResult:
        """Convert this rejection to a FilterResult for all rows, so that it is counted like a filter's."""
        return FilterResult(nodes.named(self.except_nodes), lambda position: (self.reason,), self.final)


class Plugin(Protocol):
    """The base of every plugin. Each further method is one extension point."""

    @property
    def name(self) -> str: ...


@runtime_checkable
class Sign(Protocol):
    """Declares what a Filter or Score plugin reads from a pod. Without that, its results are never reused."""

    def sign_pod(self, pod: PodInfo) -> Hashable:
        """Return a value that is equal for two pods only if their local results are (upstream:
        `SignPlugin`).
        """


def common_signature(plugin: object, pod: PodInfo) -> Hashable:
    """The `sign_pod` of a plugin that reads only the fields that `PodInfo.signature` covers."""
    return pod.signature


class QueueSort(Plugin, Protocol):
    """The plugin interface that orders pending pods. All profiles share one queue, and so one such plugin."""

    def sort_key(self, pod: PodInfo, added: float) -> tuple[float, ...]:
        """Return the pod's sort key; smaller keys come first. `added` is when the pod was
        queued, in seconds.
        """


class PreEnqueue(Plugin, Protocol):
    """The plugin interface that keeps a pod out of the active queue. It is called again when
    the pod changes.
    """

    def pre_enqueue(self, pod: PodInfo) -> str | None:
        """Return the reason why the pod may not be queued yet, or None if it may."""


class Refuser(Plugin, Protocol):
    """A plugin that can make a pod unschedulable.

    The pod is retried after one of the plugin's `events`. If the plugin omits a relevant event, the pod waits
    for five minutes.
    """

    @property
    def events(self) -> ClusterEvent: ...


class PreFilter(Refuser, Protocol):
    """The plugin interface for checks that do not depend on the node, such as whether the
    pod's claims exist.
    """

    def pre_filter(self, pod: PodInfo, nodes: Columns) -> Refusal | None:
        """Return a Refusal to reject the pod before any node is checked, or None to continue."""


class Filter(Refuser, Protocol):
    """The plugin interface for hard constraints that rule nodes out. `local_filter` and `Sign`
    allow caching.
    """

    @property
    def local_filter(self) -> bool: ...

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        """Check the pod against the nodes in `rows`. Return None if there is nothing to check
        for this pod.
        """


class PreScore(Plugin, Protocol):
    """The plugin interface that skips a Score plugin for pods that have no matching preference."""

    def pre_score(self, pod: PodInfo, nodes: Columns) -> bool:
        """Return True if this plugin has anything to score for the pod, or False to skip `score`."""


class Score(Plugin, Protocol):
    """The plugin interface for preferences. The node with the highest weighted sum of scores wins.

    `local_score` and `Sign` allow caching. A score that is normalized against the best node's (upstream's
    NormalizeScore) is not local.
    """

    @property
    def local_score(self) -> bool: ...

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        """Score the nodes in `rows` from 0 to MAX_SCORE. Return one number for all nodes, or None to skip."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a PostFilter: a plan that the loop carries out, or the reason why it has none."""

    message: str
    node: str = ""  # the pod is nominated for it; "" if there is no plan
    victims: tuple[PodInfo, ...] = ()  # the pods to evict from it
    lowered: tuple[PodInfo, ...] = ()  # less important pods that lose this nominated node
    waits: bool = False  # the pod did not look for victims, so it keeps its nominated node
    changed_claim: ResourceClaim | None = None  # to be written: it gives up its devices, or the pod
    leftover_claim: ResourceClaim | None = None  # to be deleted: a failed binding has generated it


class PostFilter(Plugin, Protocol):
    """The plugin interface that makes room for a pod that fits on no node, for example by preemption."""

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
    """The API access for PreBind and Bind plugins, which are the only plugins that may wait or
    call the API.
    """

    @property
    def columns(self) -> Columns: ...

    async def bind_pod(self, pod: PodInfo, node: str) -> None:
        """Create the pod's binding."""

    async def get(self, gvr: Any, name: str, namespace: str | None = None) -> Any:
        """Read the newest version of an object. `gvr` is a constant of `kubeclient.resources`."""

    async def create(self, gvr: Any, obj: AnyObject) -> Any:
        """Create an object in the namespace that it names. Returns it as it is stored."""

    async def patch_pod_status(self, pod: PodInfo, status: AnyObject) -> None:
        """Set these fields of the pod's status."""

    async def update(self, gvr: Any, obj: AnyObject, subresource: str | None = None) -> Any:
        """Replace an object, or its "status". Returns it as it is stored."""

    async def changed(self, pod: PodInfo, ready: Callable[[], bool], seconds: float) -> None:
        """Wait until `ready()` is true, without holding up other pods. Raises TimeoutError.

        It is checked after every change of nodes, volumes and devices. The pod's deletion stops the cycle.
        """


class PluginError(Exception):
    """Raised when a plugin fails. The error is shown on the pod, which is retried after back-off."""


def describe_error(error: Exception) -> str:
    """Format an exception for a pod's status. The type is included, since a KeyError's text says little."""
    return str(error) if isinstance(error, PluginError) else f"{type(error).__name__}: {error}"


class Reserve(Plugin, Protocol):
    """The plugin interface that reserves resources for a pod during binding, so later pods
    cannot take them.
    """

    def reserve(self, pod: PodInfo, node: str, nodes: Columns) -> str | None:
        """Reserve other resources that the pod needs, such as volumes. Return a reason to
        reject it, or None.
        """

    def unreserve(self, pod: PodInfo, node: str, nodes: Columns) -> None:
        """Undo the reservation. It does nothing if there is none."""


@dataclass(frozen=True, slots=True)
class Permission:
    """A Permit's result: allowed (the default), refused with a `reason`, or wait for up to `wait` seconds."""

    reason: str = ""
    wait: float = 0.0


class Permit(Plugin, Protocol):
    """The plugin interface that allows, rejects or delays a binding.

    A waiting pod keeps its room on the node.
    """

    def permit(self, pod: PodInfo, node: str) -> Permission:
        """Allow the binding, refuse it, or ask for a wait (`binding.WaitingPods`)."""


class PreBind(Plugin, Protocol):
    """The plugin interface for slow work that must succeed before binding, such as provisioning a volume.

    A plugin may also have `pre_bind_pre_flight(pod, nodes)`, which returns True if `pre_bind` has work to do.
    """

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        """Prepare the binding. Raises PluginError or the client's errors."""


class Bind(Plugin, Protocol):
    """The plugin interface that binds a pod to its node in the API. A binding cannot be undone."""

    async def bind(self, handle: Handle, pod: PodInfo, node: str) -> bool:
        """Bind the pod and return True, or return False to leave the pod to the next plugin."""


class PostBind(Plugin, Protocol):
    """The plugin interface for cleaning up after a successful binding. It cannot change the result."""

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
    """The plugins for the pods with one `spec.schedulerName`, in the order in which they run."""

    scheduler_name: str
    queue_sort: QueueSort
    filters: tuple[Filter, ...]
    scores: tuple[tuple[Score, int], ...]  # each with its weight
    pre_enqueues: tuple[PreEnqueue, ...] = ()
    pre_filters: tuple[PreFilter, ...] = ()
    post_filters: tuple[PostFilter, ...] = ()
    pre_scores: tuple[PreScore, ...] = ()
    reserves: tuple[Reserve, ...] = ()
    permits: tuple[Permit, ...] = ()
    pre_binds: tuple[PreBind, ...] = ()
    binds: tuple[Bind, ...] = ()
    post_binds: tuple[PostBind, ...] = ()

    @cached_property
    def local_filters(self) -> tuple[Filter, ...]:
        """Return the Filter plugins whose results are cached."""
        return tuple(plugin for plugin in self.filters if isinstance(plugin, Sign) and plugin.local_filter)

    @cached_property
    def cross_node_filters(self) -> tuple[Filter, ...]:
        """Return the Filter plugins that cannot be cached, and so run on all nodes in each decision."""
        return tuple(plugin for plugin in self.filters if plugin not in self.local_filters)

    @cached_property
    def local_scores(self) -> tuple[tuple[Score, int], ...]:
        """Return the Score plugins whose results are cached, with their weights."""
        return tuple(
            (plugin, weight)
            for plugin, weight in self.scores
            if isinstance(plugin, Sign) and plugin.local_score
        )

    @cached_property
    def cross_node_scores(self) -> tuple[tuple[Score, int], ...]:
        """Return the Score plugins that cannot be cached, and so run in each decision, with their weights."""
        return tuple(entry for entry in self.scores if entry not in self.local_scores)

    @cached_property
    def signers(self) -> tuple[Sign, ...]:
        """Return the plugins with cached results. Pods share results only if all their
        signatures are equal.
        """
        cached = (*self.local_filters, *(plugin for plugin, _ in self.local_scores))
        return tuple(plugin for plugin in cached if isinstance(plugin, Sign))

    def scores_to_skip(self, pod: PodInfo, nodes: Columns) -> set[str]:
        """Run the PreScore plugins. Returns the names of those that have nothing to rate."""
        return {plugin.name for plugin in self.pre_scores if not plugin.pre_score(pod, nodes)}

    def reason_to_gate(self, pod: PodInfo) -> str | None:
        """Run the PreEnqueue plugins. Returns the first reason why the pod may not be tried yet, or None."""
        for plugin in self.pre_enqueues:
            reason = plugin.pre_enqueue(pod)
            if reason is not None:
                return reason
        return None


@dataclass(slots=True)
class Explanation:
    """Each node's rejection reasons or scores in one decision, copied so that they outlast
    cluster changes.
    """

    node_names: dict[int, str]
    failed_by: dict[int, str] = field(default_factory=dict)  # the first plugin that refused the node
    reasons: dict[int, tuple[str, ...]] = field(default_factory=dict)
    scores: dict[str, dict[int, float]] = field(default_factory=dict)  # by plugin, with its weight
    totals: dict[int, float] = field(default_factory=dict)

    def record_refusal(self, rows: list[int], plugin: str, reasons: tuple[str, ...]) -> None:
        """Note that `plugin` has refused these nodes."""
        self.failed_by.update(dict.fromkeys(rows, plugin))
        self.reasons.update(dict.fromkeys(rows, reasons))


@dataclass(slots=True)
class Failures:
    """Why no node fits (upstream: `Diagnosis`)."""

    counts: dict[str, int] = field(default_factory=dict)  # for the message: the nodes with each reason
    rejected_by: set[str] = field(default_factory=set)  # for the queue: these plugins' events wake the pod
    curable: list[int] = field(default_factory=list)  # for preemption: the rows where evictions may help
    refusal: str = ""  # a PreFilter's reason, which applies to all nodes


@dataclass(frozen=True, slots=True)
class Decision:
    """The node for a pod, or the reasons why there is none."""

    node: str | None
    feasible: int  # the number of nodes that the choice was made from
    total: int  # the number of all nodes
    failures: Failures

    @property
    def rejected_by(self) -> set[str]:
        """Return the names of the plugins that rejected at least one node."""
        return self.failures.rejected_by

    @property
    def message(self) -> str:
        """Return the message for an unschedulable pod, in kube-scheduler's wording (framework.FitError)."""
        if not self.total:
            return "no nodes available to schedule pods"
        return fit_error(self.total, self.failures.counts, self.failures.refusal)


def fit_error(total: int, counts: Mapping[str, int], refusal: str = "") -> str:
    """Format a message like `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.`"""
    headline = f"0/{total} nodes are available:"
    if refusal:
        return f"{headline} {refusal}."
    if not counts:
        return headline
    # Sorted, so that the same refusal has the same text, and is not written to the pod again.
    counted_reasons = sorted(f"{count} {reason}" for reason, count in counts.items())
    return f"{headline} {', '.join(counted_reasons)}."
