"""The monitors keep the graph equal to the cluster: one informer for each resource that discovery lists.

Any kind can own any other, and kinds come and go with CRDs and APIServices. So discovery is read again at
intervals, and at once when a CRD changes. The monitors are then compared with it.

Invariants:

- When a kind moves to another version, its objects stay in the graph until the new monitor has listed them.
  Otherwise their owners would seem to have no dependents to wait for, or to orphan.
- An object whose kind is no longer served leaves the graph. It may still exist, so it keeps its dependents.

Upstream: `graph_builder.go` (`syncMonitors`), and `Sync` in `garbagecollector.go`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from apimachinery import objects
from apimachinery.objects import Object
from componentbase.log import V2
from controllers.discovery import Surface, discover
from controllers.garbage.absent import AbsentOwners, Coordinates
from controllers.garbage.graph import Graph, Work
from controllers.runtime import TryAgain
from kubeclient.informer import Handler, Informer, InformerFactory
from kubeclient.resources import CUSTOMRESOURCEDEFINITIONS, EVENTS, GVR, NEW_EVENTS
from kubeclient.rest import RestClient

_NEEDED_VERBS = {"list", "watch", "delete"}
_IGNORED = {EVENTS.qualified, NEW_EVENTS.qualified}  # there are many, and they expire by themselves

log = logging.getLogger("controllers.garbage-collector-controller")


class _Monitor(NamedTuple):
    informer: Informer
    handler: Handler[Object]


def _served_versions(crd: Object) -> set[str]:
    if objects.condition_status(crd, "Established") != "True":
        return set()
    return {version["name"] for version in crd["spec"]["versions"] if version["served"]}


def _drop_schemas(crd: Object) -> None:
    """They are most of a CRD, and `kubectl apply` keeps another copy in an annotation."""
    crd["metadata"].pop("annotations", None)
    for version in crd["spec"]["versions"]:
        version.pop("schema", None)


class Monitors:
    """Writes each change to the graph, and hands the resulting work to `enqueue`."""

    def __init__(
        self,
        client: RestClient,
        informers: InformerFactory,
        graph: Graph,
        *,
        enqueue: Callable[[Work], None],
        on_crd_change: Callable[[str], None],
    ) -> None:
        self.surface = Surface()
        self.absent = AbsentOwners()
        self._client = client
        self._informers = informers
        self._graph = graph
        self._enqueue = enqueue
        self._on_crd_change = on_crd_change
        self._running: dict[str, _Monitor] = {}  # by `resource.group`, which is also the name of a CRD
        self._resyncing = asyncio.Lock()  # an older response of discovery must not replace a newer one

    # -- following discovery ---------------------------------------------------------------------------------

    async def resync(self) -> None:
        """Read discovery. Stop the monitors that it no longer lists, and start the missing ones."""
        async with self._resyncing:
            self.surface = await discover(self._client, previous=self.surface)
        for failure in self.surface.failures:
            log.warning("discovery incomplete: %s", failure)
        wanted = {
            resource.gvr.qualified: resource.gvr
            for resource in self.surface.resources
            if resource.verbs >= _NEEDED_VERBS and resource.gvr.qualified not in _IGNORED
        }
        for name, monitor in list(self._running.items()):
            if monitor.informer.gvr == wanted.get(name):
                continue
            old = self._stop(name)
            has_moved = name in wanted and wanted[name].kind == old.kind
            if not has_moved:
                self._enqueue(self._graph.remove_kind(old, deleted=False))
        for name, gvr in wanted.items():
            if name not in self._running:
                self._start(gvr)

    async def follow_crd(self, name: str) -> None:
        """Learn a new or changed CRD now, and not with the next period. Raises TryAgain."""
        if self._agrees_with_crd(name):
            return
        await self.resync()
        if not self._agrees_with_crd(name):
            raise TryAgain(f"discovery does not show the change of {name} yet")

    def _agrees_with_crd(self, name: str) -> bool:
        crds = self._running.get(CUSTOMRESOURCEDEFINITIONS.qualified)
        crd = crds.informer.store.get(name) if crds else None
        versions = _served_versions(crd) if crd else set()
        if not versions:
            return True  # nothing is missed, so the next period is early enough
        return name in self._running and self._running[name].informer.gvr.version in versions

    def _start(self, gvr: GVR) -> None:
        informer: Informer = self._informers.informer(gvr)
        if gvr == CUSTOMRESOURCEDEFINITIONS:
            informer.set_trim(_drop_schemas)
        handler = informer.add_handler(
            on_add=partial(self._on_change, gvr),
            on_update=lambda _old, new: self._on_change(gvr, new),
            on_delete=partial(self._on_delete, gvr),
            after_list=partial(self._after_list, gvr),
        )
        self._running[gvr.qualified] = _Monitor(informer, handler)
        if informer.synced:  # another controller has started it
            self._after_list(gvr)

    def _stop(self, name: str) -> GVR:
        informer, handler = self._running.pop(name)
        informer.remove_handler(handler)
        self._informers.release(informer)
        log.log(V2, "Stopped monitor", extra={"resource": name, "version": informer.gvr.version})
        return informer.gvr

    # -- events ----------------------------------------------------------------------------------------------

    def _on_change(self, gvr: GVR, obj: Object) -> None:
        self._enqueue(self._graph.put(gvr, obj))
        if gvr == CUSTOMRESOURCEDEFINITIONS:
            self._on_crd_change(objects.name(obj))

    def _on_delete(self, gvr: GVR, obj: Object) -> None:
        self.absent.add(Coordinates(gvr, objects.namespace(obj), objects.name(obj), objects.uid(obj)))
        self._enqueue(self._graph.remove(objects.uid(obj)))
        if gvr == CUSTOMRESOURCEDEFINITIONS and objects.name(obj) in self._running:
            # The server has deleted the CRD's objects first, but their watch may not have shown that yet.
            custom = self._stop(objects.name(obj))
            self._enqueue(self._graph.remove_kind(custom, deleted=True))

    def _after_list(self, gvr: GVR) -> None:
        # A restore of etcd brings deleted objects back, and a dependent may be listed before its owner.
        self.absent.clear()
        self._enqueue(self._graph.finish_list(gvr))
