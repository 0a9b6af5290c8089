"""Holds the API responses that have been read so far, and lets rules query them.

A rule asks for objects as if it could read them directly. A path that has not been fetched yet is recorded in
`needs` and appears unreadable. The caller fetches those paths and runs the rules again, until nothing is
missing. This lets the same rules work with a Python client and with a browser's credentials.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple
from urllib.parse import urlencode

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import components
from hardway.why.chain import Chain, Log, Ref
from hardway.why.components import Component
from kubeclient.resources import EVENTS, GVR, PODS

MAX_DEPTH = 12
LOG_LINES = 60  # lines of a container's log that the rules examine
LONGEST_LINE = 1000
API_SERVER_LOG = "log:kube-apiserver"  # a pseudo-path whose body is a list of (time, message) pairs
UNSHARED = "unshared:"  # with NODE:PATH, a pseudo-path whose body is the folder that the topology must share


class Reply(NamedTuple):
    """The API server's response to a GET request: the status code, and the JSON body or error message."""

    code: int
    body: Any


class Reach(NamedTuple):
    """What the caller can access besides API objects, such as logs. The web UI has none of this."""

    has_logs: bool = False
    is_offline: bool = False  # the cluster has no egress
    has_machine: bool = False  # the caller can look at the files of the machine that runs the cluster
    substitutes: Mapping[str, str] = {}  # by repository, a pattern for the tags available offline
    substitute_versions: Mapping[str, str] = {}  # by the digest of the image


ONLY_OBJECTS = Reach()
Rule = Callable[["ClusterState", Object], Chain]


class ClusterState:
    """The view of the cluster that rules query, backed by cached API responses.

    `replies` maps each path to its response. `now` is the API server's time in seconds since the epoch.
    """

    def __init__(
        self, replies: Mapping[str, Reply], now: float, rule: Rule, reach: Reach = ONLY_OBJECTS
    ) -> None:
        self.now, self.reach = now, reach
        self.needs: dict[str, None] = {}
        self.notes: list[str] = []
        self.checked: dict[str, None] = {}
        self.unchecked: dict[str, None] = {}
        self.failed: dict[str, None] = {}
        self.missed: dict[str, None] = {}
        self.examined: dict[Ref, None] = {}  # the objects whose rules have run
        self.pods: dict[Ref, Object] = {}  # the examined objects that are pods
        self._replies, self._rule = replies, rule
        self._trail: list[Ref] = []

    def why(self, obj: Object) -> Chain:
        """Diagnose an object and return its chain of causes.

        The chain is empty if the object is healthy or is already being diagnosed.
        """
        if Ref.to(obj) in self._trail or len(self._trail) >= MAX_DEPTH:
            return []
        self._trail.append(Ref.to(obj))
        self.examined[Ref.to(obj)] = None
        if Ref.to(obj)[:2] == ("v1", "Pod"):
            self.pods[Ref.to(obj)] = obj
        try:
            return self._rule(self, obj)
        finally:
            self._trail.pop()

    def why_separately(self, obj: Object) -> Chain:
        """Diagnose an object as if the user had asked about it directly, instead of as a dependency."""
        trail, self._trail = self._trail, []
        try:
            return self.why(obj)
        finally:
            self._trail = trail

    def is_subject(self, obj: Object) -> bool:
        """Return True if this is the object that the user asked about."""
        return self._trail[:1] == [Ref.to(obj)]

    def worst(self, objects: Iterable[Object]) -> Chain:
        """Return the chain of causes for the first unhealthy object, or else the first progressing one."""
        passing: Chain = []
        for obj in objects:
            chain = self.why(obj)
            if chain and not chain[-1].passing:
                return chain
            passing = passing or chain
        return passing

    def note(self, text: str) -> None:
        if text not in self.notes:
            self.notes.append(text)

    def doubt(self, text: str) -> None:
        """Report a failed check that does not prove a fault. It becomes a note, and rules out `healthy`."""
        self.note(text)
        self.failed[text] = None

    def has_checked(self, what: str) -> None:
        """Add a noun phrase to the "Checked" list that is printed when no fault is found."""
        self.checked[what] = None

    def cannot_check(self, what: str) -> None:
        """Add a noun phrase to the "Not checked" list that is printed when no fault is found."""
        self.unchecked[what] = None

    def reply(self, path: str) -> Reply:
        """Return the cached response for a path. If there is none yet, request the path and return code 0."""
        if path not in self._replies:
            self.needs[path] = None
        return self._replies.get(path, Reply(0, ""))

    def read(self, path: str) -> Object | None:
        code, body = self.reply(path)
        if code not in (0, 200, 404):
            self.note(f"The explanation may be incomplete, because {path.partition('?')[0]} returned: {body}")
            self.missed[path.partition("?")[0]] = None
        return body if code == 200 and isinstance(body, dict) else None

    def get(self, kind: GVR, namespace: str, name: str) -> Object | None:
        """Return an object, or None if it does not exist or cannot be read."""
        found = self.read(kind.path(namespace, name)) if _is_name(name) else None
        return found and _typed(kind, found)

    def lacks(self, kind: GVR, namespace: str, name: str) -> bool:
        """Return True if the object is known not to exist. An object that cannot be read does not count."""
        return not _is_name(name) or self.reply(kind.path(namespace, name)).code == 404

    def find(
        self, kind: GVR, namespace: str = "", *, labels: str = "", fields: str = ""
    ) -> list[Object] | None:
        """Return the objects that match the selectors, or None if they cannot be listed."""
        query = urlencode({k: v for k, v in (("labelSelector", labels), ("fieldSelector", fields)) if v})
        found = self.read(kind.path(namespace) + (f"?{query}" if query else ""))
        return None if found is None else [_typed(kind, each) for each in found.get("items") or ()]

    def all(self, kind: GVR, namespace: str = "", *, labels: str = "", fields: str = "") -> list[Object]:
        """Return the objects that match the selectors, or an empty list if they cannot be listed.

        Use `find` instead if the rule draws a conclusion from an empty list.
        """
        return self.find(kind, namespace, labels=labels, fields=fields) or []

    def children(self, owner: Object, kind: GVR, labels: str = "") -> list[Object]:
        """Return the objects of a kind that have this owner, newest first."""
        found = self.all(kind, o.namespace(owner), labels=labels)
        owned = [e for e in found if any(ref.get("uid") == o.uid(owner) for ref in o.owner_references(e))]
        return sorted(owned, key=o.created_at, reverse=True)

    def events(self, obj: Object, *reasons: str) -> list[Object]:
        """Return the events about an object, newest first, optionally filtered by reason."""
        # Select a Node's events by name, because the kubelet puts the node's name in the UID field.
        by = f"kind=Node,involvedObject.name={o.name(obj)}" if obj["kind"] == "Node" else f"uid={o.uid(obj)}"
        found = self.all(EVENTS, o.namespace(obj) or "default", fields=f"involvedObject.{by}")
        chosen = [each for each in found if not reasons or each.get("reason") in reasons]
        return sorted(chosen, key=lambda each: (seen_at(each), o.name(each)), reverse=True)

    def warnings(self, obj: Object) -> list[Object]:
        """Return an object's Warning events, except those cleared by a later `Resolved` event."""
        resolved = [(seen_at(each), each.get("message", "")) for each in self.events(obj, "Resolved")]
        return [
            each
            for each in self.events(obj)
            if each.get("type") == "Warning"
            and not any(
                time >= seen_at(each) and text.endswith(f": {each.get('message')}") for time, text in resolved
            )
        ]

    def log(self, pod: Object, log: Log) -> list[str]:
        """Return the last lines of a container's log, or an empty list if the caller cannot read logs."""
        code, body = self.reply(log_path(pod, log, LOG_LINES)) if self.reach.has_logs else Reply(0, "")
        if code not in (0, 200, 404):
            self.missed[f"the log of pod {o.name(pod)}"] = None
        lines = body.split("\n") if code == 200 else []
        return [line[:LONGEST_LINE] for line in lines if line.strip()]

    def api_server_log(self) -> list[tuple[float, str]]:
        """Return the time and message of the API servers' latest log records, if the caller can read logs."""
        return list(self.reply(API_SERVER_LOG).body) if self.reach.has_logs else []

    def folder_to_share(self, node: str, path: str) -> str:
        """Return the folder to add to `shares` if only the machine has this path of a node, or else ""."""
        return str(self.reply(f"{UNSHARED}{node}:{path}").body) if self.reach.has_machine else ""

    def age(self, event: Object) -> float:
        """Return the number of seconds since an event last occurred."""
        return max(self.now - seen_at(event), 0)

    def since(self, time: str | None) -> float:
        return self.now - o.parse_time(time)


def log_path(pod: Object, log: Log, lines: int) -> str:
    query = {"container": log.container, "previous": str(log.previous).lower(), "tailLines": lines}
    return f"{PODS.path(o.namespace(pod), o.name(pod), 'log')}?{urlencode(query)}"


def seen_at(event: Object) -> float:
    """Return the time at which an event last occurred."""
    times = (o.dig(event, "series", "lastObservedTime"), event.get("lastTimestamp"), event.get("eventTime"))
    return o.parse_time(next(filter(None, times), None)) or o.created_at(event)


def author(event: Object) -> Component:
    """Return the component that recorded an event."""
    component = o.dig(event, "source", "component") or event.get("reportingComponent") or "unknown"
    if component != components.KUBELET:
        return components.COMPONENTS.get(component, Component(component))
    if o.dig(event, "involvedObject", "kind") == "Node":
        return components.NODE_STATUS
    return components.KUBELET_REASONS.get(event.get("reason", ""), components.STARTING)


def said(events: list[Object]) -> str:
    """Return the message of the first event, or "" if the list is empty."""
    return str(events[0].get("message", "")) if events else ""


def _is_name(name: str) -> bool:
    return name not in ("", ".", "..") and "/" not in name


def _typed(kind: GVR, obj: Object) -> Object:
    """Return a copy of the object with `apiVersion` and `kind`, which the items of a list omit."""
    return {**obj, "apiVersion": kind.api_version, "kind": kind.kind}
