"""The judges' in-memory view of the cluster: the objects in etcd, their recent changes and the node state.

A daemon makes decisions from its cache, and its request may arrive late. A rule therefore asks whether a
write was correct in any state that its writer may have seen. `lag` says how far back those states go. It is
measured for each write, so it grows only for a daemon that a fault actually delays.

All collections are bounded, so memory use does not grow with the length of a run. This module does no I/O.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, cast

from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object
from hardway.simulation.changes import Change
from kubeproxy.rules import RuleSet

KEPT_CHANGES = 4000
LAG = 3.0
"""The maximum time in seconds between a daemon seeing a state and acting on it, if no fault delays it."""
ELECTIONS = {"kube-system/kube-scheduler": "scheduler", "kube-system/kube-controller-manager": "controllers"}
"""Maps each leader election Lease to the unit that competes for it."""


class Container(NamedTuple):
    """A container that runs on a node."""

    node: str
    pod_key: str
    pod_uid: str
    name: str
    id: str
    image: str


class Delay(NamedTuple):
    """A period in which a fault delayed a daemon. It began at `since` and was last observed at `at`."""

    since: float
    at: float
    reason: str


class Leader(NamedTuple):
    """The process that holds a leader election Lease."""

    daemon: str  # host/unit
    pid: int
    since: float
    renewed_at: float


def describe(obj: AnyObject) -> str:
    return f"{obj['kind']} {o.key(obj)}"


class History:
    """The stored objects and their recent changes since etcd was last listed.

    A restore of etcd starts a new history. Times are Unix timestamps without any clock skew.
    """

    def __init__(self, objects: Iterable[Object] = (), revision: int = 0) -> None:
        self.now = 0.0
        self.lag = LAG
        """How stale the writer's view may have been for the change being checked, in seconds."""
        self.containers: Sequence[Container] = ()
        self.proxy_rules: Mapping[str, RuleSet] = {}
        self.delays: dict[str, Delay] = {}
        """The latest delay of each daemon, keyed by unit (control plane) or by `host/unit` (nodes)."""
        self.restored_at = -math.inf
        self.powered_off_at: dict[str, float] = {}
        self.wrong_clocks_until = -math.inf
        """The time until which clock skew has an effect, including timestamps and timers derived from it."""
        self.refused_until: dict[str, float] = {}
        """When the back-off ends for each workload whose last pod was rejected, by workload UID."""
        self.begin(objects, revision)

    def begin(self, objects: Iterable[Object], revision: int) -> None:
        """Discard all recorded changes and start again from these objects."""
        self.began_at = self.now
        self.first_revision = revision
        self.revision = revision
        self.oldest_revision = revision
        """The oldest revision whose state can still be reconstructed."""
        self.changes: deque[Change] = deque()
        self.job_pods: dict[str, Counter[str]] = {}
        """The pod counts from `_count_job_pods` for each Job whose creation was observed, by Job UID."""
        self.leaders: dict[str, Leader] = {}
        self._changes_by_kind: dict[str, deque[Change]] = {}
        self._by_kind: dict[str, dict[str, Object]] = {}
        self._by_uid: dict[str, Object] = {}
        self._changed_at: dict[str, float] = {}
        self._created_at: dict[str, float] = {}
        for obj in objects:
            self._store(obj)

    def apply(self, change: Change) -> None:
        uid = o.uid(change.object)
        if change.old is None:
            self._created_at[uid] = self.now
        else:
            del self._by_kind[change.kind][o.key(change.old)]
            self._by_uid.pop(o.uid(change.old), None)
        if change.new is None:
            for by_uid in (self._changed_at, self._created_at, self.job_pods, self.refused_until):
                by_uid.pop(uid, None)
        else:
            self._store(change.new)
        self._count_job_pods(change)
        self._note_leader(change)
        self.revision = change.revision
        self.changes.append(change)
        self._changes_by_kind.setdefault(change.kind, deque()).append(change)
        if len(self.changes) > KEPT_CHANGES:
            forgotten = self.changes.popleft()
            self._changes_by_kind[forgotten.kind].popleft()
            self.oldest_revision = forgotten.revision

    def _store(self, obj: Object) -> None:
        self._by_kind.setdefault(obj["kind"], {})[o.key(obj)] = obj
        self._by_uid[o.uid(obj)] = obj
        self._changed_at[o.uid(obj)] = self.now

    def _count_job_pods(self, change: Change) -> None:
        """Update a Job's counts of all pods, succeeded pods, and succeeded pods that it must count."""
        if change.kind == "Job" and change.old is None:
            self.job_pods[o.uid(change.new)] = Counter()
        elif change.kind == "Pod" and (owner := o.controller_of(change.object)):
            counts = self.job_pods.get(owner["uid"], Counter())
            before, after = (o.dig(pod, "status", "phase") for pod in (change.old, change.new))
            counts["total"] += change.old is None
            if before != "Succeeded" and after == "Succeeded":
                counts["succeeded"] += 1
                counts["undisturbed"] += bool(o.finalizers(change.new)) and not o.is_terminating(change.new)

    def _note_leader(self, change: Change) -> None:
        unit = ELECTIONS.get(o.key(change.object)) if change.kind == "Lease" else None
        if unit and change.writer.unit == unit:
            former = self.leaders.get(unit)
            since = former.since if former and former.pid == change.writer.pid else self.now
            self.leaders[unit] = Leader(change.writer.daemon, change.writer.pid, since, self.now)

    # -- the present -----------------------------------------------------------------------------------------

    def all(self, kind: str, namespace: str | None = None) -> list[Any]:
        objects = self._by_kind.get(kind, {}).values()
        return [obj for obj in objects if namespace is None or o.namespace(obj) == namespace]

    def living(self, kind: str) -> list[Any]:
        """Return the objects of a kind that are neither terminating nor in a terminating namespace."""
        return [obj for obj in self.all(kind) if self.is_living(obj)]

    def is_living(self, obj: AnyObject) -> bool:
        if o.is_terminating(obj):
            return False
        namespace = self.get("Namespace", o.namespace(obj))
        return not o.namespace(obj) or (namespace is not None and not o.is_terminating(namespace))

    def everything(self) -> list[Object]:
        return list(self._by_uid.values())

    def get(self, kind: str, name: str, namespace: str = "") -> Any:
        return self._by_kind.get(kind, {}).get(f"{namespace}/{name}" if namespace else name)

    def by_uid(self, uid: str) -> Any:
        return self._by_uid.get(uid)

    def controller_of(self, obj: AnyObject, *kinds: str) -> Any:
        """Return an object's controlling owner if it is one of `kinds` and not being deleted, or None."""
        reference = o.controller_of(obj)
        owner = self.by_uid(reference["uid"]) if reference else None
        return owner if owner and owner["kind"] in kinds and self.is_living(owner) else None

    def controlled_by(self, owner: AnyObject, kind: str = "Pod") -> list[Any]:
        return [obj for obj in self.all(kind) if o.is_controlled_by(obj, owner)]

    def daemon_of(self, unit: str) -> str:
        """Return the name under which a unit appears in the log.

        For a leader-elected unit, this is the current leader.
        """
        return self.leaders[unit].daemon if unit in self.leaders else unit

    # -- the past --------------------------------------------------------------------------------------------

    def unchanged_for(self, obj: AnyObject) -> float:
        return self.now - self._changed_at[o.uid(obj)]

    def created_at(self, obj: AnyObject) -> float:
        """Return when an object was actually created, which unlike creationTimestamp is free of clock skew.

        Returns minus infinity for objects from the initial list.
        """
        return self._created_at.get(o.uid(obj), -math.inf)

    def lag_of(self, daemon: str) -> float:
        """Return the lag to allow for a write that depends on another daemon's work, such as its status."""
        delay = self.delays.get(daemon)
        if delay is None or delay.at < self.now - self.lag:
            return self.lag
        return max(self.lag, self.now - delay.since + LAG)

    def recent_changes(self, kind: str, seconds: float | None = None) -> Iterator[Change]:
        """Yield the changes that the writer may not have seen, newest first.

        If `seconds` is given, yield the changes from that many seconds instead.
        """
        since = self.now - (self.lag if seconds is None else seconds)
        for change in reversed(self._changes_by_kind.get(kind, ())):
            if change.at < since:
                return
            yield change

    def recent_changes_of(self, obj: AnyObject, seconds: float | None = None) -> list[Change]:
        changes = self.recent_changes(obj["kind"], seconds)
        return [change for change in changes if o.uid(change.object) == o.uid(obj)]

    def recent_versions[ObjectT: AnyObject](
        self, obj: ObjectT, seconds: float | None = None
    ) -> list[ObjectT]:
        """Return the versions of an object that the writer may have seen."""
        changes = self.recent_changes_of(obj, seconds)
        return [obj, *(cast("ObjectT", change.old) for change in changes if change.old)]

    def recent_objects(self, kind: str, seconds: float | None = None) -> list[Any]:
        """Return the current and recent versions of all objects of a kind, including deleted objects."""
        return self.all(kind) + [change.old for change in self.recent_changes(kind, seconds) if change.old]

    def recent_namesakes(self, kind: str, key: str, seconds: float | None = None) -> list[Any]:
        """Return every object version that the writer may have seen under a key.

        None in the list stands for a time when no such object existed.
        """
        changes = self.recent_changes(kind, seconds)
        return [self.get(kind, key), *(change.old for change in changes if o.key(change.object) == key)]

    def changes_between(self, kind: str, after: int, until: int) -> list[Change]:
        """Return the changes to a kind after revision `after` and up to `until`, oldest first."""
        found = []
        for change in reversed(self._changes_by_kind.get(kind, ())):
            if change.revision <= after:
                break
            if change.revision <= until:
                found.append(change)
        return found[::-1]

    def state_at(self, kind: str, revision: int) -> dict[str, Object]:
        """Return the objects of a kind as they were at a revision, by key."""
        state = dict(self._by_kind.get(kind, {}))
        for change in reversed(self.changes_between(kind, revision, self.revision)):
            if change.old is None:
                del state[o.key(change.new)]
            else:
                state[o.key(change.old)] = change.old
        return state
