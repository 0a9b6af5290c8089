"""Reduces API objects, etcd members and hosts to the fields that the console shows. Does no I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, cast

from apimachinery.api import Node
from deploy.access.etcdmember import Member
from hardway.probes.units import HostUnits, is_in_service, state_of
from hardway.status import certificates, pods, quorum
from hardway.status.report import NodeStatus

Object = Mapping[str, Any]
Data = dict[str, Any]

ALL = "all"  # the target of a fault that affects the whole cluster
MAX_EVENTS = 80
"""The number of events that the page shows."""
MAX_PODS = 1000
"""The maximum number of pods that the page shows. The page displays a notice if there are more."""
# The parts of an error's text that only a programmer needs: class names, error numbers and source lines.
INTERNALS = re.compile(r"\b[A-Z]\w+Error: ?|\[(?:Errno -?\d+|SSL[^]]*)\] ?| ?\(_ssl\.c:\d+\)|_ssl\.c:\d+: ")
CONNECTION_FAILURES = {
    "timed out|TimeoutError|no (connection|TLS handshake) within": "it does not respond",
    "Connection refused|ConnectionRefused": "it refuses connections",
    "No route to host|Network is unreachable": "its host cannot be reached",
    "Connection reset|ConnectionReset|Broken pipe|EOF|closed (the )?connection": "it closed the connection",
    "network namespace .* does not exist": "the cluster is down",
}


def without_internals(error: str) -> str:
    return INTERNALS.sub("", error)


def connection_failure(error: str) -> str:
    """Reword the error of a request to a server for the page."""
    known = (words for pattern, words in CONNECTION_FAILURES.items() if re.search(pattern, error))
    return next(known, without_internals(error)[:200])


def member(found: Member) -> Data:
    """Summarize an etcd member's role and Raft status for the console."""
    status = found.status
    if status is None:
        return {"host": found.host, "role": "unreachable", "error": connection_failure(found.error)}
    numbers = {key: getattr(status, key) for key in ("term", "index", "applied", "revision", "size")}
    return {"host": found.host, "role": status.role, "id": f"{status.id:x}", **numbers}


def lost_quorum(members: Sequence[Member], hosts: Sequence[HostUnits], faults: Collection[str] = ()) -> str:
    """Return a message with the cause and the fix if etcd has lost quorum, and otherwise ""."""
    if "sleep" in faults:
        return "The fault `sleep` has frozen the whole cluster, including its pods. Its Undo button ends it."
    # A member that fails the TLS handshake did respond, so the failure says nothing about quorum.
    refusals = (
        certificates.refused(each.host, "etcd", without_internals(each.error))
        for each in members
        if certificates.is_cause(each.error)
    )
    problem = next(refusals, None) or quorum.lost(members, hosts)
    undo = "If an active fault is the cause, its Undo button replaces the following steps. " if faults else ""
    return f"{problem}. {undo}{problem.fix}" if problem else ""


def host(seen: HostUnits) -> Data:
    """Summarize a host and its units for the console. If neither `up` nor `unreachable` is set, it is off."""
    units = [
        {"name": name, "state": state_of(unit), "works": is_in_service(unit), "restarts": unit.restarts}
        for name, unit in seen.units.items()
    ]
    about = {"name": seen.host.name, "role": seen.host.role, "address": seen.host.address}
    return {**about, "up": seen.error is None, "unreachable": seen.is_unknown, "units": units}


def offered(kinds: Iterable[Data], hosts: Sequence[HostUnits]) -> list[Data]:
    """Remove the targets on hosts that are off from each kind of fault. `power-on` keeps only those."""
    off = {each.host.name for each in hosts if each.is_down}
    if off and len(off) == len(hosts):
        off.add(ALL)

    def applies(fault: str, target: str) -> bool:
        return (target.partition("/")[0] in off) == (fault == "power-on")

    return [
        {**kind, "targets": [each for each in kind["targets"] if applies(kind["name"], each)]}
        for kind in kinds
    ]


def node(obj: Object, *, has_pod_network: bool = True) -> Data:
    """Summarize a Node for the console, with the state that `hardway status` prints."""
    status = NodeStatus.from_node(cast(Node, obj), has_pod_network=has_pod_network)
    cordoned = ["SchedulingDisabled"] if (obj.get("spec") or {}).get("unschedulable") else []
    state = ", ".join([*status.state.split(","), *cordoned])
    return {"name": status.name, "state": state, "ready": status.is_ready, "works": status.works}


def pod(obj: Object) -> Data:
    """Summarize a Pod for the console, with a subset of the columns of `kubectl get pods -o wide`."""
    metadata, status = obj["metadata"], obj.get("status") or {}
    containers = status.get("containerStatuses") or []
    return {
        "uid": metadata["uid"],
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "node": (obj.get("spec") or {}).get("nodeName") or "",
        "state": pods.state_by_readiness(obj),
        "restarts": sum(each.get("restartCount", 0) for each in containers),
        "address": status.get("podIP") or "",
    }


def event(obj: Object) -> Data:
    """Summarize a core/v1 Event for the console, with the time at which it was last seen."""
    about = obj.get("involvedObject") or {}
    metadata = obj["metadata"]
    series = obj.get("series") or {}
    seen = series.get("lastObservedTime") or obj.get("lastTimestamp") or obj.get("eventTime")
    return {
        "uid": metadata["uid"],
        "time": seen or metadata["creationTimestamp"],
        "type": obj.get("type") or "Normal",
        "reason": obj.get("reason") or "",
        "object": f"{str(about.get('kind', '')).lower()}/{about.get('name', '')}",
        "namespace": about.get("namespace") or "",
        "message": obj.get("message") or "",
        "count": series.get("count") or obj.get("count") or 1,
    }


def newest(objects: Iterable[Object]) -> list[Data]:
    """Return summaries of the most recent Events, newest first.

    Most timestamps have whole seconds, so the events of one second are in the order of their last writes.
    """
    versioned = [(event(obj), int(obj["metadata"].get("resourceVersion") or 0)) for obj in objects]
    versioned.sort(key=lambda pair: (pair[0]["time"][: len("2000-01-01T00:00:00")], pair[1]), reverse=True)
    return [summary for summary, _ in versioned[:MAX_EVENTS]]
