"""Builds the timeline for `hardway story`: which daemon did what to an object and its children, in order.

Most entries come from events. Because events expire, the main entries are also derived from the objects' own
timestamps.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import claimuse, containers, general, preemption, statuses, workloads
from hardway.why import components as by
from hardway.why.chain import Ref
from hardway.why.clusterstate import ClusterState, author
from hardway.why.components import Component
from kubeclient import resources as r

MAX_OBJECTS = 100
CHILDREN = {
    "Deployment": r.REPLICASETS,
    "CronJob": r.JOBS,
    **dict.fromkeys(("ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job"), r.PODS),
}
# The conditions that add a timeline entry when they become true.
GOALS = {"Ready": "is ready", "Available": "is available", "Established": "is established"}
RUNS = (("lastState", "terminated"), ("state", "terminated"), ("state", "running"))
SUFFIX = re.compile(r"\.([0-9a-f]{16})$")


@dataclass(frozen=True)
class Moment:
    """One entry in an object's timeline.

    A fractional `time` is exact, and a whole one is rounded to the second.
    """

    time: float
    obj: Object
    by: Component
    text: str
    reason: str = ""
    count: int = 1
    warning: bool = False
    host: str = ""

    def data(self) -> dict[str, Any]:
        return {
            "time": o.format_micro_time(self.time),
            "object": Ref.to(self.obj).data(),
            **self.by._asdict(),
            "host": self.host,
            "reason": self.reason,
            "message": self.text,
            "count": self.count,
            "warning": self.warning,
        }


def tell(cluster: ClusterState, obj: Object) -> list[Moment]:
    """Return the timeline of an object and its children, oldest entry first."""
    seen: set[str] = set()
    moments = _family_moments(cluster, obj, _request(obj), seen)
    if len(seen) >= MAX_OBJECTS:
        cluster.note(f"The story includes only the first {MAX_OBJECTS} objects.")
    # All pods of a workload find the same preemption events, so remove the duplicates.
    preemptions = {(each.time, each.text): each for each in moments if each.reason == "Preempted"}
    others = [each for each in moments if each.reason != "Preempted"]
    return sorted([*preemptions.values(), *others], key=lambda each: each.time)


def of_change(old: Object, new: Object) -> list[Moment]:
    """Return the timeline entries that one update added to an object's own fields."""
    known = {(each.time, each.text) for each in _facts(old, set())}
    return [each for each in _facts(new, set()) if (each.time, each.text) not in known]


def _preemptions(cluster: ClusterState, pod: Object) -> Iterator[Moment]:
    """Yield timeline entries for the preemptions of a pod and of its deleted predecessors."""
    for event in preemption.events_of(cluster, pod):
        metadata = {"namespace": o.namespace(pod), "name": event["involvedObject"].get("name", "")}
        victim = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}
        yield replace(of_event(victim, event), text=preemption.describe(cluster, event))


def _request(obj: Object) -> Moment:
    if owner := o.controller_of(obj):
        maker = by.KINDS.get(owner["kind"], Component(f"the controller of {owner['kind']}"))
        return Moment(
            o.created_at(obj), obj, maker, f"created for {owner['kind']} {owner['name']}", "Created"
        )
    writers = [each for each in o.meta(obj).get("managedFields") or () if not each.get("subresource")]
    writers.sort(key=lambda each: each.get("time", ""))
    client = writers[0].get("manager", "") if writers else "a client"
    return Moment(
        o.created_at(obj), obj, by.STORING, f"admitted and stored the request from {client}", "Created"
    )


def _family_moments(cluster: ClusterState, obj: Object, birth: Moment, seen: set[str]) -> list[Moment]:
    """Return the timeline entries of an object and, recursively, of its children.

    No entry is placed before the object's creation, even if a daemon recorded the creation slightly later.
    """
    seen.add(o.uid(obj))
    events = sorted((of_event(obj, each) for each in cluster.events(obj)), key=lambda each: each.time)
    moments = [birth, *_in_order(birth, events, list(_facts(obj, {each.reason for each in events})))]
    own = list(moments)
    if Ref.to(obj)[:2] == ("v1", "Pod"):
        moments = [each for each in moments if each.reason != "Preempted"]
        moments += _preemptions(cluster, obj)
    for child in _children(cluster, obj):
        if o.uid(child) in seen or len(seen) >= MAX_OBJECTS:
            continue
        told = (m for m in own[1:] if o.name(child) in re.split(r"[\s\"]+", m.text) and not m.warning)
        made = next((m for m in told if 0 <= m.time - o.created_at(child) < 2), None)
        start = made or _request(child)
        if not made and o.created_at(child) == int(birth.time):
            start = replace(start, time=birth.time)
        moments += _family_moments(cluster, child, start, seen)[bool(made) :]
    return _after_children(moments, obj)


def _in_order(birth: Moment, events: list[Moment], facts: list[Moment]) -> list[Moment]:
    """Adjust timestamps so that entries sort in causal order.

    Kubelet events come after scheduling, and entries from the object's fields come after events of the same
    second.
    """
    placed = next((each.time for each in events if each.reason == "Scheduled"), 0.0)
    events = sorted(events, key=lambda each: (each.by.daemon == by.KUBELET, each.time))
    moments = [
        replace(each, time=max(each.time, birth.time, placed if each.by.daemon == by.KUBELET else 0))
        for each in events
    ]
    for fact in facts:
        same = (
            each.time for each in moments if int(each.time) == int(fact.time) and each.reason != "Killing"
        )
        moments.append(replace(fact, time=max(fact.time, birth.time, *same)))
    return moments


def _after_children(moments: list[Moment], obj: Object) -> list[Moment]:
    """Move an owner's Ready or Available entry after its children's entries from the same second."""
    goals = [each for each in moments if each.obj is obj and each.reason in GOALS]
    rest = [each for each in moments if each not in goals]
    for goal in goals:
        same = [each.time for each in rest if int(each.time) == int(goal.time)]
        rest.append(replace(goal, time=max([goal.time, *same])))
    return rest


def of_event(obj: Object, event: Object) -> Moment:
    """Convert an event to a timeline entry.

    Event timestamps have only whole seconds, so the exact time is taken from the suffix of the event's name.
    """
    time = o.parse_time(event.get("eventTime") or event.get("firstTimestamp")) or o.created_at(event)
    if (suffix := SUFFIX.search(o.name(event))) and abs(int(suffix[1], 16) / 1e9 - time) < 1:
        time = int(suffix[1], 16) / 1e9
    text, part = event.get("message", ""), o.dig(event, "involvedObject", "fieldPath") or ""
    container = part.partition("{")[2].removesuffix("}")
    return Moment(
        time,
        obj,
        author(event),
        f"{container}: {text}" if container else text,
        event.get("reason", ""),
        o.dig(event, "series", "count") or event.get("count") or 1,
        event.get("type") == "Warning",
        o.dig(event, "source", "host") or "",
    )


def _facts(obj: Object, reasons: set[str]) -> Iterator[Moment]:
    """Yield timeline entries from an object's fields, except those that events with `reasons` cover."""
    host = ""
    if Ref.to(obj)[:2] == ("v1", "Pod"):
        host = o.spec(obj).get("nodeName", "")
        yield from _pod_moments(obj, host, reasons)
    for each in statuses.conditions(obj):
        kind, time = str(each.get("type")), statuses.time_of(each.get("lastTransitionTime"))
        if kind in GOALS and each.get("status") == "True" and time:
            yield Moment(time, obj, general.writer(obj), f"reported that it {GOALS[kind]}", kind, host=host)
    if o.is_terminating(obj):
        time = statuses.time_of(o.meta(obj)["deletionTimestamp"]) - o.meta(obj).get(
            "deletionGracePeriodSeconds", 0
        )
        yield Moment(time, obj, by.STORING, "marked it as deleted", "Deleted")


def _pod_moments(pod: Object, host: str, reasons: set[str]) -> Iterator[Moment]:
    placed = statuses.time_of((o.condition(pod, "PodScheduled") or {}).get("lastTransitionTime"))
    if host and placed and not reasons:
        yield Moment(placed, pod, by.SCHEDULING, f"assigned to {host}", "Scheduled")
    for container in containers.in_pod(pod):
        runs = [o.dig(container.status, *path) for path in RUNS]
        for run in filter(None, runs):
            if "Started" not in reasons and (time := statuses.time_of(run.get("startedAt"))):
                yield Moment(
                    time, pod, by.STARTING, f"{container.name}: Container started", "Started", host=host
                )
            if time := statuses.time_of(run.get("finishedAt")):
                text = f"{container.name}: Container exited with code {run['exitCode']}"
                yield Moment(
                    time, pod, by.POD_STATUS, text, run.get("reason", ""), 1, run["exitCode"] != 0, host
                )


def _children(cluster: ClusterState, obj: Object) -> list[Object]:
    namespace = o.namespace(obj)
    if not general.is_built_in(obj):
        return general.dependents(cluster, obj)[::-1]
    if obj["kind"] in CHILDREN:
        return cluster.children(obj, CHILDREN[obj["kind"]], workloads.selector_of(obj))[::-1]
    if obj["kind"] == "Service":
        return cluster.children(obj, r.ENDPOINTSLICES, f"kubernetes.io/service-name={o.name(obj)}")
    names = claimuse.claim_names(obj) if obj["kind"] == "Pod" else []
    return list(filter(None, (cluster.get(r.PERSISTENTVOLUMECLAIMS, namespace, name) for name in names)))
