"""What the judges know: the objects in etcd, their latest changes, the nodes, and the user's actions. Pure.

Everything here has a bound, so the memory does not grow with the length of a run.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, cast

from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object, ObjectT
from hardway.chaos.simulation.user.actions import Action
from kubeproxy.rules import RuleSet

KEPT_CHANGES = 2000
LAG = 3.0
"""Seconds from the state that a daemon saw to the write that it caused, at most, while no fault is active."""
ACTION_SECONDS = 15.0
"""Seconds from the start of an action to its last write, at most, while no fault is active."""


@dataclass(frozen=True, slots=True)
class Change:
    """One write of an object. `old` is None for a creation, and `new` for a removal."""

    at: float
    revision: int
    old: Any
    new: Any

    @property
    def object(self) -> Any:
        return self.new or self.old

    @property
    def kind(self) -> str:
        return str(self.object["kind"])

    @property
    def is_update(self) -> bool:
        return self.old is not None and self.new is not None

    @property
    def begins_deletion(self) -> bool:
        if self.old is None or o.is_terminating(self.old):
            return False
        return self.new is None or o.is_terminating(self.new)


class Container(NamedTuple):
    """A container that runs on a node."""

    node: str
    pod_key: str
    pod_uid: str
    name: str
    id: str
    image: str


def describe(obj: AnyObject) -> str:
    return f"{obj['kind']} {o.key(obj)}"


class History:
    """The history from one list of etcd on. A restore begins a new one."""

    def __init__(self, objects: Iterable[Object] = (), revision: int = 0) -> None:
        self.now = 0.0
        """The true time, in seconds since 1970."""
        self.disturbed_since: float | None = None
        """While faults disturb the control plane, a cache or a request may be as old as this time."""
        self.containers: Sequence[Container] = ()
        self.proxy_rules: Mapping[str, RuleSet] = {}
        self._asked_at: dict[tuple[str, str, str, str], float] = {}
        self.begin(objects, revision)

    def begin(self, objects: Iterable[Object], revision: int) -> None:
        """Forget all changes, and go on from these objects."""
        self.revision = revision
        self.oldest_revision = revision
        """The states from this revision on can be rebuilt."""
        self.changes: deque[Change] = deque()
        self.job_pods: dict[str, Counter[str]] = {}
        """By the UID of each Job whose creation was seen: how many pods it had, and how many succeeded."""
        self._by_kind: dict[str, dict[str, Object]] = {}
        self._by_uid: dict[str, Object] = {}
        self._changed_at: dict[str, float] = {}
        for obj in objects:
            self._store(obj)

    def apply(self, change: Change) -> None:
        if change.old is not None:
            del self._by_kind[change.kind][o.key(change.old)]
            self._by_uid.pop(o.uid(change.old), None)
            self._changed_at.pop(o.uid(change.old), None)
        if change.new is not None:
            self._store(change.new)
        self._count_job_pods(change)
        self.revision = change.revision
        self.changes.append(change)
        if len(self.changes) > KEPT_CHANGES:
            self.oldest_revision = self.changes.popleft().revision

    def _store(self, obj: Object) -> None:
        self._by_kind.setdefault(obj["kind"], {})[o.key(obj)] = obj
        self._by_uid[o.uid(obj)] = obj
        self._changed_at[o.uid(obj)] = self.now

    def _count_job_pods(self, change: Change) -> None:
        if change.kind == "Job" and change.old is None:
            self.job_pods[o.uid(change.new)] = Counter()
        elif change.kind == "Job" and change.new is None:
            self.job_pods.pop(o.uid(change.old), None)
        elif change.kind == "Pod" and (owner := o.controller_of(change.object)):
            counts = self.job_pods.get(owner["uid"], Counter())
            phases = [o.dig(pod, "status", "phase") for pod in (change.old, change.new)]
            counts["total"] += change.old is None
            counts["succeeded"] += phases[0] != "Succeeded" and phases[1] == "Succeeded"

    # -- the present -----------------------------------------------------------------------------------------

    def all(self, kind: str, namespace: str | None = None) -> list[Any]:
        objects = self._by_kind.get(kind, {}).values()
        return [obj for obj in objects if namespace is None or o.namespace(obj) == namespace]

    def living(self, kind: str) -> list[Any]:
        """The objects of a kind, without those that are being deleted, alone or with their namespace."""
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
        """The controller of an object, if it is living and of one of these kinds."""
        reference = o.controller_of(obj)
        owner = self.by_uid(reference["uid"]) if reference else None
        return owner if owner and owner["kind"] in kinds and self.is_living(owner) else None

    def controlled_by(self, owner: AnyObject, kind: str = "Pod") -> list[Any]:
        return [obj for obj in self.all(kind) if o.is_controlled_by(obj, owner)]

    # -- the past --------------------------------------------------------------------------------------------

    def unchanged_for(self, obj: AnyObject) -> float:
        return self.now - self._changed_at[o.uid(obj)]

    def recent_changes(self, kind: str, seconds: float = LAG) -> Iterator[Change]:
        """The changes that a daemon may not have seen when it decided, newest first."""
        for change in reversed(self.changes):
            if change.at < self.now - seconds:
                return
            if change.kind == kind:
                yield change

    def recent_versions(self, obj: ObjectT) -> list[ObjectT]:
        """The versions of an object that a daemon may have seen when it decided."""
        earlier = [change.old for change in self.recent_changes(obj["kind"]) if change.old]
        return [obj, *(cast("ObjectT", old) for old in earlier if o.uid(old) == o.uid(obj))]

    def recent_objects(self, kind: str) -> list[Any]:
        """The recent versions of all objects of a kind, also of those that are gone."""
        return self.all(kind) + [change.old for change in self.recent_changes(kind) if change.old]

    def changes_between(self, kind: str, after: int, until: int) -> list[Change]:
        """The changes with a revision in (after, until], oldest first."""
        found = []
        for change in reversed(self.changes):
            if change.revision <= after:
                break
            if change.revision <= until and change.kind == kind:
                found.append(change)
        return found[::-1]

    def state_at(self, kind: str, revision: int) -> dict[str, Object]:
        """The objects of a kind after a revision, by key."""
        state = dict(self._by_kind.get(kind, {}))
        for change in reversed(self.changes_between(kind, revision, self.revision)):
            if change.old is None:
                del state[o.key(change.new)]
            else:
                state[o.key(change.old)] = change.old
        return state

    # -- the user --------------------------------------------------------------------------------------------

    def note_action(self, action: Action) -> None:
        """A deletion is also noted by its mode: `force`, or its propagation policy."""
        mode = "force" if action.is_forced else action.body.get("propagationPolicy", action.verb)
        for verb in (action.verb, mode):
            self._asked_at[verb, action.kind, action.namespace, action.name] = self.now

    def was_asked(self, verb: str, kind: str, namespace: str = "", name: str = "", *, lag: float = 0) -> bool:
        """True if such an action of the user may still take effect. A daemon may notice it `lag` later."""
        asked_at = self._asked_at.get((verb, kind, namespace, name))
        since = self.now if self.disturbed_since is None else self.disturbed_since
        return asked_at is not None and asked_at >= since - ACTION_SECONDS - lag
