"""The nodes as columns: one row per node, one numpy array per attribute, updated with every node and pod.

A pod is compared with all nodes at once, so a decision costs a few array operations and no loop over nodes.
Strings are interned: a label key is a column of small integers (the id of the value, or ABSENT without the
label), and a node's set of taints is one id. Rows are reused, the lowest first. Rows `[:top]` contain all
nodes, and `live` marks the rows in use.

Invariants: every change goes through `set_node`, `remove_node`, `add_pod`, `remove_pod` and
`set_namespace_labels`, and each of them leaves all columns and counters consistent. Every changed row is
recorded in `journal`. `shape` increases when the set of rows, their labels or their taints change.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from apimachinery import api, nodefeatures
from apimachinery.api import ContainerImage, Node
from scheduler.budgets import Budget
from scheduler.constraints import PodTerm
from scheduler.devices.inventory import Inventory
from scheduler.labelcolumn import ABSENT, Ids, LabelColumn, Mask, intern
from scheduler.podinfo import CPU, EPHEMERAL, MAX_AMOUNT, MEMORY, PODS, HostPort, PodInfo, parse_amount
from scheduler.topologycounts import MAX_KNOWN, Eligible, TermTable, TopologyCounter
from scheduler.volumes import Volumes
from scheduler.workloads import Workloads

Ints = NDArray[np.int64]
Rows = NDArray[np.intp] | slice

# The two arrays of `Columns.scoring`: the sums of `PodInfo.scoring_cpu` and `scoring_memory`.
SCORING_CPU = 0
SCORING_MEMORY = 1

_FIRST_ROWS = 16
_FIRST_RESOURCES = (CPU, MEMORY, EPHEMERAL, PODS)
_MAX_COUNTERS = 1024  # limit, because terms of deleted pods would pile up
_JOURNAL = 4096


@dataclass(frozen=True, slots=True)
class Taint:
    """One node taint (core/v1)."""

    key: str
    value: str
    effect: str


class Journal:
    """The recently changed rows. It is bounded: a reader that is too far behind must check all rows."""

    def __init__(self) -> None:
        self._rows: list[int] = []
        self._base = 0

    @property
    def position(self) -> int:
        return self._base + len(self._rows)

    def note(self, row: int) -> None:
        if len(self._rows) >= _JOURNAL:
            del self._rows[: _JOURNAL // 2]
            self._base += _JOURNAL // 2
        self._rows.append(row)

    def note_all(self) -> None:
        """Make every reader check all rows."""
        self._base = self.position + 1
        self._rows.clear()

    def since(self, position: int) -> list[int] | None:
        """The rows changed after `position`, each once; None when the journal no longer goes back so far."""
        if position < self._base:
            return None
        return list(dict.fromkeys(self._rows[position - self._base :]))


@dataclass(slots=True)
class Placed:
    """A pod that occupies a node (bound, or assumed to be)."""

    info: PodInfo
    row: int


class Images:
    """The rows that have each container image; `version` increases with every change."""

    def __init__(self) -> None:
        self.sizes: dict[str, int] = {}
        self.rows: dict[str, set[int]] = {}
        self.version = 0
        self._of: dict[int, dict[str, int]] = {}
        self._weights: dict[str, tuple[int, int, int, NDArray[np.float64]]] = {}

    def set(self, row: int, images: Iterable[ContainerImage]) -> None:
        held = {name: int(each.get("sizeBytes", 0)) for each in images for name in each.get("names") or ()}
        if held == self._of.get(row, {}):
            return
        for name in self._of.get(row, {}).keys() - held.keys():
            self.rows[name].discard(row)
            if not self.rows[name]:
                del self.rows[name], self.sizes[name]
        for name, size in held.items():
            self.sizes[name] = size
            self.rows.setdefault(name, set()).add(row)
        self._of[row] = held
        self.version += 1

    def weights(self, name: str, top: int, nodes: int) -> NDArray[np.float64]:
        """For each row the image's size times the share of nodes that have it; 0 where it is absent.

        Example: an image of 100 MB on 2 of 10 nodes counts 20 MB on these two.
        """
        known = self._weights.get(name)
        if known is not None and known[:3] == (self.version, top, nodes):
            return known[3]
        out = np.zeros(top)
        holders = self.rows.get(name)
        if holders:
            out[list(holders)] = int(self.sizes[name] * len(holders) / max(nodes, 1))
        if len(self._weights) >= MAX_KNOWN:
            self._weights.clear()
        self._weights[name] = (self.version, top, nodes, out)
        return out


class Columns:
    """All nodes and the pods placed on them."""

    def __init__(self) -> None:
        self.names: list[str] = [""] * _FIRST_ROWS
        self.row_of: dict[str, int] = {}
        self.sources: dict[int, Node] = {}  # the informer's objects, for plugins that judge one node
        self.top = 0
        self.shape = 0
        self.journal = Journal()
        self.live: Mask = np.zeros(_FIRST_ROWS, dtype=np.bool_)
        self.unschedulable: Mask = np.zeros(_FIRST_ROWS, dtype=np.bool_)
        self.features: dict[int, frozenset[str]] = {}
        self.resources: dict[str, int] = {name: i for i, name in enumerate(_FIRST_RESOURCES)}
        self.allocatable: Ints = np.zeros((len(_FIRST_RESOURCES), _FIRST_ROWS), dtype=np.int64)
        self.requested: Ints = np.zeros((len(_FIRST_RESOURCES), _FIRST_ROWS), dtype=np.int64)
        self.scoring: Ints = np.zeros((2, _FIRST_ROWS), dtype=np.int64)
        self.taint_set: Ids = np.zeros(_FIRST_ROWS, dtype=np.int32)
        self.taint_sets: list[tuple[Taint, ...]] = [()]
        self._taint_ids: dict[tuple[Taint, ...], int] = {(): 0}
        self.labels: dict[str, LabelColumn] = {}
        self.images = Images()
        self.ports: dict[int, Counter[HostPort]] = {}
        self.pods: dict[str, Placed] = {}
        self.pods_on: dict[int, dict[str, PodInfo]] = {}
        self.claim_users: dict[str, dict[str, int]] = {}  # claim -> its pods by key, with their rows
        self.repelling = TermTable()  # required anti-affinity of placed pods
        self.attracting = TermTable()  # required affinity of placed pods
        self.preferring = TermTable()  # their preferences; weight < 0 for anti-affinity
        self.volumes = Volumes()
        self.devices = Inventory()
        self.workloads = Workloads()
        self.budgets: dict[str, Budget] = {}
        self._counters: dict[Hashable, TopologyCounter] = {}
        self._selecting: dict[Hashable, list[TopologyCounter]] = {}
        self._waiting: dict[str, dict[str, PodInfo]] = {}  # pods bound to an unknown node
        self.namespace_labels: dict[str, Mapping[str, str]] = {}
        self._free: list[int] = list(range(_FIRST_ROWS))

    # -- nodes ----------------------------------------------------------------------------------------------

    @property
    def node_count(self) -> int:
        return len(self.row_of)

    @property
    def every(self) -> slice:
        """All rows that may hold a node."""
        return slice(0, self.top)

    def live_rows(self) -> NDArray[np.intp]:
        return np.flatnonzero(self.live)

    def named(self, names: Iterable[str]) -> Mask:
        """A mask of the rows whose node has one of these names."""
        out = np.zeros(self.top, dtype=np.bool_)
        out[[self.row_of[name] for name in names if name in self.row_of]] = True
        return out

    def set_node(self, node: Node) -> None:
        """Add a node or update its row."""
        name = node["metadata"]["name"]
        row = self.row_of.get(name)
        is_new = row is None
        if row is None:
            row = self._take_row(name)
        self.sources[row] = node
        spec, status = node.get("spec") or {}, node.get("status") or {}
        self.unschedulable[row] = bool(spec.get("unschedulable"))
        self.features[row] = nodefeatures.of_node(node)
        self._set_allocatable(row, status.get("allocatable") or {})
        self.images.set(row, status.get("images") or ())
        taints = self._intern_taints(spec.get("taints") or ())
        relabelled = self._set_labels(row, node["metadata"].get("labels") or {})
        if is_new or relabelled or taints != self.taint_set[row]:
            self.shape += 1
        self.taint_set[row] = taints
        self.journal.note(row)
        if is_new:
            for info in self._waiting.pop(name, {}).values():
                self.add_pod(info, name)

    def _take_row(self, name: str) -> int:
        if not self._free:
            self._grow_rows()
        row = heapq.heappop(self._free)
        self.row_of[name], self.names[row] = row, name
        self.pods_on[row] = {}
        self.live[row] = True
        self.top = max(self.top, row + 1)
        return row

    def remove_node(self, name: str) -> None:
        """Remove a node. Pods bound to it are kept until the node comes back or they are deleted."""
        row = self.row_of.pop(name, None)
        if row is None:
            return
        for info in list(self.pods_on[row].values()):
            self.remove_pod(info.key)
            self._waiting.setdefault(name, {})[info.key] = info
        self.live[row] = False
        self.names[row] = ""
        self.unschedulable[row] = False
        del self.features[row]
        del self.sources[row]
        self.allocatable[:, row] = 0
        self.taint_set[row] = 0
        self._set_labels(row, {})
        self.images.set(row, ())
        del self.pods_on[row]
        heapq.heappush(self._free, row)
        self.shape += 1
        self.journal.note(row)

    def _set_allocatable(self, row: int, allocatable: Mapping[str, Any]) -> None:
        self.allocatable[:, row] = 0
        for resource, text in allocatable.items():
            index = self.resource_row(resource)  # must come first: it may replace the array
            self.allocatable[index, row] = parse_amount(resource, str(text))

    def _set_labels(self, row: int, labels: Mapping[str, str]) -> bool:
        """True if anything changed."""
        changed = False
        for key, column in self.labels.items():
            if key not in labels and column.ids[row] != ABSENT:
                column.ids[row] = ABSENT
                changed = True
        for key, value in labels.items():
            column = self.label_column(key)
            index = column.intern(value)
            changed = changed or column.ids[row] != index
            column.ids[row] = index
        return changed

    def _intern_taints(self, taints: Iterable[api.Taint]) -> int:
        key = tuple(Taint(taint["key"], taint.get("value", ""), taint["effect"]) for taint in taints)
        return intern(key, self.taint_sets, self._taint_ids, self.taint_set)

    def label_column(self, key: str) -> LabelColumn:
        column = self.labels.get(key)
        if column is None:
            column = self.labels[key] = LabelColumn(len(self.live))
        return column

    def label_ids(self, key: str, rows: Rows) -> Ids:
        """The label's value ids of the given rows."""
        return self.label_column(key).ids[rows]

    def resource_row(self, resource: str) -> int:
        """The row of this resource in `allocatable` and `requested`; created at its first use."""
        found = self.resources.get(resource)
        if found is None:
            found = self.resources[resource] = len(self.resources)
            line = np.zeros((1, len(self.live)), dtype=np.int64)
            self.allocatable = np.concatenate((self.allocatable, line))
            self.requested = np.concatenate((self.requested, line.copy()))
        return found

    def _grow_rows(self) -> None:
        old = len(self.live)
        self.names += [""] * old
        self.live = np.pad(self.live, (0, old))
        self.unschedulable = np.pad(self.unschedulable, (0, old))
        self.allocatable = np.pad(self.allocatable, ((0, 0), (0, old)))
        self.requested = np.pad(self.requested, ((0, 0), (0, old)))
        self.scoring = np.pad(self.scoring, ((0, 0), (0, old)))
        self.taint_set = np.pad(self.taint_set, (0, old))
        for column in self.labels.values():
            column.ids = np.pad(column.ids, (0, old), constant_values=ABSENT)
        tables = (self.repelling, self.attracting, self.preferring)
        for counter in [
            *self._counters.values(),
            *(each for table in tables for each in table.counters.values()),
        ]:
            counter.grow(old)
        self.shape += 1
        for row in range(old, 2 * old):
            heapq.heappush(self._free, row)

    # -- pods -----------------------------------------------------------------------------------------------

    def add_pod(self, info: PodInfo, node: str) -> None:
        """Count a pod on its node. It replaces an earlier version of the same pod."""
        if info.key in self.pods:
            self.remove_pod(info.key)
        row = self.row_of.get(node)
        if row is None:
            self._waiting.setdefault(node, {})[info.key] = info
            return
        self.pods[info.key] = Placed(info, row)
        self.pods_on[row][info.key] = info
        self._account(info, row, 1)

    def note_status(self, info: PodInfo) -> None:
        """Replace a placed pod of which only the status has changed."""
        placed = self.pods[info.key]
        placed.info = self.pods_on[placed.row][info.key] = info

    def remove_pod(self, key: str) -> None:
        placed = self.pods.pop(key, None)
        if placed is None:
            for node, waiting in list(self._waiting.items()):
                waiting.pop(key, None)
                if not waiting:
                    del self._waiting[node]
            return
        del self.pods_on[placed.row][key]
        self._account(placed.info, placed.row, -1)

    def _account_requests(self, info: PodInfo, row: int, sign: int) -> None:
        """Add or subtract a pod's requests. `pods_on` must already show the change.

        Sums are capped at MAX_AMOUNT. Subtracting from a capped sum would be wrong, so it is computed anew.
        """
        pods = self.pods_on[row].values()
        for resource, value in info.requests.items():
            index = self.resource_row(resource)
            amounts = (pod.requests.get(resource, 0) for pod in pods)
            _add_capped(self.requested, (index, row), sign * value, amounts)
        self.requested[self.resources[PODS], row] += sign
        cpus, memories = (pod.scoring_cpu for pod in pods), (pod.scoring_memory for pod in pods)
        _add_capped(self.scoring, (SCORING_CPU, row), sign * info.scoring_cpu, cpus)
        _add_capped(self.scoring, (SCORING_MEMORY, row), sign * info.scoring_memory, memories)

    def _account(self, info: PodInfo, row: int, sign: int) -> None:
        self.journal.note(row)
        self._account_requests(info, row, sign)
        if info.host_ports:
            self.ports.setdefault(row, Counter()).update(dict.fromkeys(info.host_ports, sign))
            self.ports[row] += Counter()  # drops what reached zero
        for claim in info.claims:
            self._use_claim(f"{info.namespace}/{claim}", info.key, row, sign)
        for counter in self._counters_of(info):
            counter.add(row, sign)
        for term in info.anti_affinity:
            self.repelling.bump(0, term, self.label_column(term.topology_key), row, sign)
        for term in info.affinity:
            self.attracting.bump(0, term, self.label_column(term.topology_key), row, sign)
        for weight, term in info.preferred_affinity:
            self.preferring.bump(weight, term, self.label_column(term.topology_key), row, sign)
        for weight, term in info.preferred_anti_affinity:
            self.preferring.bump(-weight, term, self.label_column(term.topology_key), row, sign)

    def _use_claim(self, claim: str, pod: str, row: int, sign: int) -> None:
        users = self.claim_users.setdefault(claim, {})
        if sign > 0:
            users[pod] = row
        else:
            users.pop(pod, None)
            if not users:
                del self.claim_users[claim]

    # -- pods by term ---------------------------------------------------------------------------------------

    def selects(self, term: PodTerm, info: PodInfo) -> bool:
        """True if the term selects the pod."""
        if term.skips_terminating and info.terminating:
            return False
        labels = self.namespace_labels.get(info.namespace, {})
        return term.covers(info.namespace, labels) and term.selector.matches(info.labels)

    def counter(
        self, *terms: PodTerm, key: str, eligible: Eligible | None = None, eligible_as: Hashable = None
    ) -> TopologyCounter:
        """Pods that all the terms select, by domain of `key`.

        The counter is created at its first use, and every pod change updates it. `eligible_as` stands for the
        rows that `eligible` returns: equal values must mean equal rows.
        """
        name = (terms, key, eligible_as)
        known = self._counters.get(name)
        if known is None:
            if len(self._counters) >= _MAX_COUNTERS:
                self._counters.pop(next(iter(self._counters)))
            known = self._counters[name] = TopologyCounter(terms, self.label_column(key), eligible)
            self._count(known)
            self._selecting.clear()
        return known

    def _count(self, counter: TopologyCounter) -> None:
        selected: dict[Hashable, bool] = {}
        for placed in self.pods.values():
            kind = (placed.info.signature, placed.info.terminating)
            counted = selected.get(kind)
            if counted is None:
                counted = selected[kind] = all(self.selects(term, placed.info) for term in counter.terms)
            if counted:
                counter.add(placed.row, 1)

    def _counters_of(self, info: PodInfo) -> list[TopologyCounter]:
        """The counters that count this pod; cached per kind of pod."""
        if not self._counters:
            return []
        kind = (info.signature, info.terminating)
        found = self._selecting.get(kind)
        if found is None:
            if len(self._selecting) >= MAX_KNOWN:
                self._selecting.clear()
            found = [
                counter
                for counter in self._counters.values()
                if all(self.selects(term, info) for term in counter.terms)
            ]
            self._selecting[kind] = found
        return found

    def in_domain(self, counter: TopologyCounter, rows: Rows) -> Ids:
        """For each row the number of pods in its domain (0 without the label)."""
        return counter.sums(self.shape).take(counter.column.ids[rows])

    def set_namespace_labels(self, namespace: str, labels: Mapping[str, str] | None) -> None:
        """Namespace selectors depend on these labels, so a change discards the counts."""
        if labels is None:
            self.namespace_labels.pop(namespace, None)
        elif self.namespace_labels.get(namespace) == labels:
            return
        else:
            self.namespace_labels[namespace] = labels
        self._counters.clear()
        self._selecting.clear()
        for table in (self.repelling, self.attracting, self.preferring):
            table.clear_cache()


def _add_capped(sums: Ints, cell: tuple[int, int], change: int, all_amounts: Iterable[int]) -> None:
    """Change one sum, up to MAX_AMOUNT. `all_amounts` is read only to lower a sum that was capped."""
    before = sums.item(cell)
    total = sum(all_amounts) if change < 0 and before == MAX_AMOUNT else before + change
    sums[cell] = min(total, MAX_AMOUNT)
