"""Pure checks that compare API responses with etcd's history.

A response can be checked once the history has reached its `revision`, for as long as the history still goes
back to its `since`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules.common import has_labels


@dataclass(frozen=True)
class Query:
    """The kind and the filters that select the objects of a request."""

    kind: str
    namespace: str = ""
    name: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    node: str = ""

    def matches(self, obj: AnyObject | None) -> bool:
        return (
            obj is not None
            and self.namespace in ("", o.namespace(obj))
            and self.name in ("", o.name(obj))
            and self.node in ("", o.spec(obj).get("nodeName"))
            and has_labels(obj, self.labels)
        )

    def select(self, history: History, revision: int) -> list[Object]:
        return [obj for obj in history.state_at(self.kind, revision).values() if self.matches(obj)]

    def __str__(self) -> str:
        labels = (f"{key}={value}" for key, value in self.labels.items())
        return " ".join(filter(None, (self.kind, self.namespace, self.name, self.node, *labels)))


def _content(obj: AnyObject) -> Object:
    """Return an object without apiVersion and kind, which the items of a list do not have."""
    return {key: value for key, value in obj.items() if key not in ("apiVersion", "kind")}


def _version(obj: AnyObject | None) -> str:
    return "nothing" if obj is None else f"{o.key(obj)} of revision {o.revision_of(obj)}"


def _first_difference(returned: Sequence[Object], stored: Sequence[Object]) -> str:
    ours, theirs = ({o.key(obj): _content(obj) for obj in objects} for objects in (returned, stored))
    if len(ours) < len(returned):
        return "an object twice"
    for key in sorted(ours.keys() | theirs.keys()):
        if ours.get(key) != theirs.get(key):
            return f"{_version(ours.get(key))}, which differs from {_version(theirs.get(key))} in etcd"
    return ""


@dataclass(frozen=True)
class Read:
    """The response to a GET or LIST request.

    It shows the state at `revision`, and must include all changes up to `floor`.
    """

    rule: ClassVar[str] = "API reads"
    server: str
    query: Query
    floor: int
    revision: int
    items: Sequence[Object]

    @property
    def since(self) -> int:
        return max(self.floor, self.revision)

    def problems(self, history: History) -> Iterator[str]:
        # An older revision is correct only if none of the selected objects has changed since then.
        stored = self.query.select(history, max(self.revision, self.floor))
        if difference := _first_difference(self.items, stored):
            yield f"a read of {self.query}, not older than revision {self.floor}, returned {difference}"

    def objects(self, history: History) -> list[str]:
        """Return the names of the objects for which the response differs from etcd."""
        stored = self.query.select(history, self.since)
        ours, theirs = ({o.key(obj): _content(obj) for obj in each} for each in (self.items, stored))
        return [
            f"{self.query.kind} {key}" for key in sorted(ours | theirs) if ours.get(key) != theirs.get(key)
        ]


@dataclass(frozen=True)
class Write:
    """An acknowledged write of `data` to a ConfigMap.

    `replaces` is the resourceVersion precondition, if any.
    """

    rule: ClassVar[str] = "API writes"
    server: str
    data: Mapping[str, str]
    replaces: int | None
    result: Object

    @property
    def revision(self) -> int:
        return o.revision_of(self.result)

    @property
    def since(self) -> int:
        return self.revision - 1

    def problems(self, history: History) -> Iterator[str]:
        changes = history.changes_between("ConfigMap", self.since, self.revision)
        what = f"the acknowledged write of {_version(self.result)}"
        if not changes or changes[0].new != self.result or changes[0].old is None:
            yield f"{what} is not in etcd"
            return
        old = changes[0].old
        if self.replaces not in (None, o.revision_of(old)):
            yield f"{what} was meant for revision {self.replaces}, but replaced {o.revision_of(old)}"
        elif self.result.get("data") != {**old.get("data", {}), **self.data}:
            yield f"{what} turned {old.get('data')} and {self.data} into {self.result.get('data')}"

    def objects(self, history: History) -> list[str]:
        return [f"ConfigMap {o.key(self.result)}"]


@dataclass(frozen=True)
class WatchStep:
    """A watch event or bookmark, which advances a watch from the revision `since` to `revision`."""

    rule: ClassVar[str] = "API watches"
    server: str
    query: Query
    since: int
    type: str
    object: Object

    @property
    def revision(self) -> int:
        return o.revision_of(self.object)

    def problems(self, history: History) -> Iterator[str]:
        changes = history.changes_between(self.query.kind, self.since, self.revision)
        changes = [change for change in changes if self._event_type(change)]
        expected = [f"{self._event_type(each)} {o.key(each.object)} at {each.revision}" for each in changes]
        shown = [] if self.type == "BOOKMARK" else [f"{self.type} {o.key(self.object)} at {self.revision}"]
        what = f"a watch of {self.query} went from revision {self.since} to {self.revision}"
        if shown != expected or self.revision < self.since:
            yield f"{what} with {shown} instead of {expected[:3]}"
        elif self.type in ("ADDED", "MODIFIED") and _content(self.object) != _content(changes[0].new):
            yield f"{what} with a {o.key(self.object)} that differs from etcd"

    def objects(self, history: History) -> list[str]:
        """Return the names of the objects that the watch should have delivered or actually delivered."""
        changes = history.changes_between(self.query.kind, self.since, self.revision)
        expected = [change.object for change in changes if self._event_type(change)]
        return [f"{self.query.kind} {o.key(obj)}" for obj in (*expected[:3], self.object) if o.name(obj)]

    def _event_type(self, change: Change) -> str:
        """Return the watch event type that a change should produce, or an empty string for no event.

        An object that starts to match the query is ADDED, and one that stops matching is DELETED.
        """
        if self.query.matches(change.old):
            return "MODIFIED" if self.query.matches(change.new) else "DELETED"
        return "ADDED" if self.query.matches(change.new) else ""


Response = Read | Write | WatchStep
