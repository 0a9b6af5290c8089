"""One watch for each kind, shared by all scenarios and sorted by the scenario that an object belongs to."""

from __future__ import annotations

import asyncio
import collections
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field

import orjson

from apimachinery import objects as o
from apimachinery.objects import Object
from kubeclient.informer import Informer
from kubeclient.resources import GVR
from kubeclient.rest import RestClient
from tests.real.control.paths import read

NAMESPACE = re.compile(r"ns0\d{4}")
"""A scenario's namespace. An object elsewhere belongs to the scenario if it has that text anywhere."""


@dataclass
class View:
    """The objects of one scenario, by kind and UID, and their history as (revision, verb, kind, object)."""

    objects: dict[str, dict[str, Object]] = field(default_factory=lambda: collections.defaultdict(dict))
    history: list[tuple[int, str, str, Object]] = field(default_factory=list)
    last_change: float = 0.0
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    listeners: list[Callable[[], None]] = field(default_factory=list)


class Cache:
    def __init__(self, client: RestClient, tasks: asyncio.TaskGroup) -> None:
        self.client, self._tasks = client, tasks
        self.views: dict[str, View] = collections.defaultdict(View)
        self.informers: dict[str, Informer] = {}
        self._watches: dict[str, asyncio.Task[None]] = {}
        self._kinds: dict[str, GVR] = {}
        self._homes: dict[str, str] = {}

    async def discover(self) -> None:
        groups = (await self.client.raw("GET", "/apis")).json()["groups"]
        for group, version in [("", "v1"), *((g["name"], g["preferredVersion"]["version"]) for g in groups)]:
            await self._discover(group, version)

    async def _discover(self, group: str, version: str) -> None:
        response = await self.client.raw("GET", f"/apis/{group}/{version}" if group else "/api/v1")
        for each in response.json()["resources"] if response.status == 200 else ():
            if "/" not in each["name"]:
                gvr = GVR(group, version, each["name"], each["namespaced"], each["kind"])
                self._kinds.setdefault(gvr.kind, gvr)
                self._kinds[f"{gvr.kind}.{group}"] = gvr

    async def watch(self, kind: str) -> GVR:
        """Start to watch a kind. A custom one is `Kind.group`, has the version v1, and may still be new."""
        async with asyncio.timeout(60):
            while kind not in self._kinds:
                if "." not in kind:
                    raise LookupError(f"the API has no kind {kind}")
                await asyncio.sleep(0.2)
                await self._discover(kind.partition(".")[2], "v1")
        if kind not in self.informers:
            informer = self.informers[kind] = Informer(self.client, self._kinds[kind])
            informer.add_handler(
                lambda new: self._record(kind, None, new),
                lambda old, new: self._record(kind, old, new),
                lambda old: self._record(kind, old, None),
            )
            self._watches[kind] = self._tasks.create_task(informer.run())
        await self.informers[kind].wait_synced(60)
        return self._kinds[kind]

    def stop(self, text: str = "") -> None:
        """Stop the watches of the kinds that have this text."""
        for kind in [kind for kind in self._watches if text in kind]:
            self._watches.pop(kind).cancel()

    def _home(self, obj: Object) -> str:
        if not self._homes.get(o.uid(obj)):
            found = NAMESPACE.search(o.key(obj)) or NAMESPACE.search(orjson.dumps(obj).decode())
            self._homes[o.uid(obj)] = found[0] if found else ""
        return self._homes[o.uid(obj)]

    def _record(self, kind: str, old: Object | None, new: Object | None) -> None:
        obj = {**(new or old or {}), "kind": self._kinds[kind].kind}
        home = self._home(obj)
        view = self.views[home]
        self.views[""].objects[kind].pop(o.uid(obj), None)
        view.objects[kind].pop(o.uid(obj), None)
        if new is not None:
            view.objects[kind][o.uid(obj)] = obj
        view.history += [(o.revision_of(obj), verb, kind, obj) for verb in _verbs(old, new)]
        if kind != "Event":
            view.last_change = time.monotonic()
        for listener in view.listeners:
            listener()
        for each in [view] if home else self.views.values():
            each.changed.set()


def _verbs(old: Object | None, new: Object | None) -> list[str]:
    if new is None:
        return ["gone"] if old and o.is_terminating(old) else ["delete", "gone"]
    before = old or {"metadata": {}}
    happened = {
        "create": old is None,
        "bind": o.spec(new).get("nodeName") and not o.spec(before).get("nodeName"),
        "ready": read(new, "ready") and not read(before, "ready"),
        "delete": o.is_terminating(new) and not o.is_terminating(before),
    }
    return [verb for verb, true in happened.items() if true]
