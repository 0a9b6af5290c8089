"""Defines an explanation: a chain of steps that leads from a symptom to its root cause."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why.components import Component


class Ref(NamedTuple):
    """A reference to an API object by API version, kind, namespace and name."""

    api_version: str
    kind: str
    namespace: str
    name: str

    @classmethod
    def to(cls, obj: Object) -> Ref:
        return cls(obj["apiVersion"], obj["kind"], o.namespace(obj), o.name(obj))

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"

    def data(self) -> dict[str, str]:
        return dict(zip(("apiVersion", "kind", "namespace", "name"), self, strict=True))


class Log(NamedTuple):
    """Identifies the log of a container's current run, or of its previous run if `previous` is true."""

    container: str
    previous: bool


@dataclass(frozen=True)
class Step:
    """One step of an explanation, which states one fact about one object. The next step is its cause."""

    obj: Object
    title: str
    by: Component
    words: str = ""  # the message that the cluster reported, for example in an event
    advice: str = ""
    field: str = ""  # the relevant field in the object's spec
    log: Log | None = None
    passing: bool = False  # the condition is transient, and should resolve by itself
    silent: str = ""  # the upstream name of a daemon that is not working
    # True if the state may be intentional, like `suspend`. It then counts as a fault only for objects that
    # depend on this one.
    may_be_meant: bool = False

    def data(self) -> dict[str, Any]:
        return {
            "object": Ref.to(self.obj).data(),
            "title": self.title,
            "words": self.words.strip(),
            "advice": self.advice,
            **self.by._asdict(),
            "field": self.field,
            "log": self.log and self.log._asdict(),
        }


Chain = list[Step]


@dataclass(frozen=True)
class Explanation:
    """The result of `hardway why` for one object.

    An empty chain means that no cause was found. The object is then `healthy` only if no check has failed and
    every planned check has run. Notes are not faults, but they may explain a symptom.
    """

    obj: Object
    chain: Chain
    notes: list[str]
    inspected: Sequence[str] = ()  # the hosts that were inspected
    missed: Sequence[str] = ()  # the checks that should have run but could not, such as "the host worker-0"
    failed: Sequence[str] = ()  # the notes that describe a failed check which does not prove a fault
    checked: Sequence[str] = ()  # the checks behind "No fault found", such as "TCP to 2 pods"
    unchecked: Sequence[str] = ()  # what `why` does not try, such as "HTTP"

    @property
    def not_checked(self) -> list[str]:
        return [*self.unchecked, *self.missed]

    @property
    def state(self) -> str:
        if not self.chain:
            return "unknown" if self.failed or self.missed else "healthy"
        return "progressing" if self.chain[-1].passing else "unhealthy"

    def data(self) -> dict[str, Any]:
        steps = [step.data() for step in self.chain]
        cause = steps[-1] if steps else None
        about = Ref.to(self.obj).data()
        return {
            "object": about,
            "state": self.state,
            "cause": cause,
            "chain": steps,
            "notes": self.notes,
            "inspected": list(self.inspected),
            "checked": list(self.checked),
            "failed": list(self.failed),
            "notChecked": self.not_checked,
        }


def count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def listed(names: Iterable[str], most: int = 5) -> str:
    """Join names with commas. Names beyond the first `most` are replaced by "and N more"."""
    found = list(names)
    return ", ".join(found[:most]) + (f" and {len(found) - most} more" if len(found) > most else "")


def shorten(message: str, width: int = 260) -> str:
    """Shorten a message to one line by cutting out the middle, since nested errors end with their cause."""
    text = " ".join(message.partition(" preemption:")[0].split())  # drop the scheduler's preemption details
    if len(text) <= width:
        return text
    head, tail = text[: width // 3], text[width // 3 - width + len(" ... ") :]
    return f"{head.rpartition(' ')[0] or head} ... {tail.partition(' ')[2] or tail}"


def pairs(labels: dict[str, str]) -> str:
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
