"""The leader's loop: compares the folder with the cluster after either has changed, and repairs it."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterable, Mapping
from pathlib import Path

from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from componentbase import tasks
from componentbase.clock import Clock
from componentbase.failures import Contained
from componentbase.log import Lasting
from controllers.addons import folder as files
from controllers.addons import owners
from controllers.addons.plan import (
    ENSURE_EXISTS,
    FIELD_MANAGER,
    MODE_LABEL,
    Applied,
    Desired,
    Key,
    Verb,
    Write,
    compute_plan,
)
from controllers.addons.watches import Watches
from controllers.discovery import Surface, discover, is_not_served
from controllers.runtime import ignore_not_found
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.resources import GVR, STATEFULSETS
from kubeclient.rest import APPLY, ConnectionFailed, RestClient

TICK = 1.0  # seconds between looks at the folder
LOOK = 10.0  # the least seconds between two looks at the objects of the add-ons
RETRY = 3.0  # seconds until the next look after a failure of the connection
SETTLED = 2.0  # seconds without a change of the folder before its objects are applied
QUIET = 10.0  # seconds without a change of the folder before objects are deleted
SLOW, GIVE_WAY = 2.0, 45.0  # seconds: if discovery takes longer than the first, a new leader waits the second

# Other kinds depend on these.
FIRST = {"namespaces": 0, "customresourcedefinitions.apiextensions.k8s.io": 1}
NEVER = {"events", "events.events.k8s.io"}
NEEDED_VERBS = {"list", "patch", "delete"}
AS = {"fieldManager": FIELD_MANAGER}

log = logging.getLogger("controllers.addons")


class AddonController:
    """Keeps the cluster in line with one folder.

    A look lists the kinds that the add-ons use. It is due when a watch has reported a change, or when the
    previous look could not finish its work. A sweep lists all kinds, to find objects whose manifests were
    removed. It follows the start and every change of the folder, once the folder has been quiet for a while:
    many editors remove a file for a moment when they save it.
    """

    def __init__(self, client: RestClient, folder: Path, clock: Clock) -> None:
        self._client, self._folder, self._clock = client, folder, clock
        self._stamp: files.Stamp | None = None
        self._contents = files.Contents()
        self._surface: Surface | None = None
        self._applied: dict[Key, Applied] = {}
        self._look_at = self._sweep_at = clock.monotonic()
        self._sweeps = False
        self._is_due = True
        self._watches = Watches(client, self._mark_due)
        self._problems = Lasting(log, self._clock.monotonic)

    async def run(self) -> None:
        """Runs until cancelled."""
        if self._folder.is_dir():  # a new cluster has none yet
            await self._give_way()
        self._read()
        self._look_at = self._clock.monotonic()  # at once, because the last leader may have exited long ago
        await tasks.all_of([self._watches.run(), self._tick_forever()])

    async def _tick_forever(self) -> None:
        while True:
            with Contained(log, "add-ons not compared"):
                await self._tick()
            await self._clock.sleep(TICK)

    def _mark_due(self) -> None:
        self._is_due = True

    async def _give_way(self) -> None:
        """Wait if the API is slow. A new leader applies every object, and that is the least urgent work."""
        began = self._clock.monotonic()
        with contextlib.suppress(ConnectionFailed, StatusError):
            await discover(self._client)
        if self._clock.monotonic() - began > SLOW:
            log.info("the API is slow, so the first comparison waits %.0f s", GIVE_WAY)
            await self._clock.sleep(GIVE_WAY)

    async def _tick(self) -> None:
        """Look at the folder, and at the cluster if that is due."""
        self._read()
        now = self._clock.monotonic()
        sweep = self._sweeps and now >= self._sweep_at
        if self._stamp is None or not (sweep or (self._is_due and now >= self._look_at)):
            return
        self._look_at, self._is_due = now + LOOK, False
        try:
            complete = await self._look(sweep=sweep)
        except (ConnectionFailed, StatusError) as error:
            self._problems.warning(f"api: {error}")
            self._look_at, self._is_due = now + RETRY, True
            return
        except Exception:
            self._is_due = True
            raise
        if sweep:
            self._sweeps, self._sweep_at = not complete, now + LOOK

    def _read(self) -> None:
        """Read the files if any has changed."""
        stamp = files.stamp(self._folder)
        if stamp is None:
            self._problems.warning(f"folder: {self._folder} does not exist")
            return
        if stamp != self._stamp:
            self._stamp, self._contents = stamp, files.read(self._folder)
            now = self._clock.monotonic()
            self._look_at, self._sweeps, self._sweep_at = now + SETTLED, True, now + QUIET
            self._is_due = True
        for name, flaw in self._contents.flaws.items():
            self._problems.warning(f"file {name}: {flaw}")

    async def _look(self, *, sweep: bool) -> bool:
        """Compare and repair once. Returns whether everything that had to go could be found and deleted.

        While any file is bad, nothing is deleted: it may be the file that held the object.
        """
        surface = self._surface
        if surface is None or sweep:
            surface = self._surface = await discover(self._client)
        wanted = self._resolve(surface)
        self._applied = {key: applied for key, applied in self._applied.items() if key in wanted}
        kinds = {want.gvr.qualified: want.gvr for want in wanted.values()}
        self._watches.follow(kinds.values())
        if sweep:
            kinds = {gvr.qualified: gvr for gvr in _prunable(surface)} | kinds
        live, unread = await self._list(kinds.values())
        wanted = {key: want for key, want in wanted.items() if key.resource not in unread}
        plan = compute_plan(wanted, live, self._applied, prune=sweep and not self._contents.flaws)
        failed, holders = False, None
        for write in plan:
            if write.verb is Verb.DELETE and holders is None:
                holders = await owners.of_data(self._client, surface)
            if write.verb is Verb.DELETE and holders and o.uid(live[write.key]) in holders:
                done = await self._spare_data(write.key, live[write.key])
            else:
                done = await self._try(write, kinds[write.key.resource], wanted, live)
            failed |= write.verb is Verb.DELETE and not done
            self._is_due |= not done
        self._is_due |= self._surface is None or any(gvr.qualified in unread for gvr in self._watches.kinds)
        return not failed and not unread

    def _resolve(self, surface: Surface) -> dict[Key, Desired]:
        """The objects of all files by their keys. Kinds that the API lacks are looked for again next time."""
        found: dict[Key, Desired] = {}
        for obj in self._contents.objects:
            gvr = surface.by_kind(obj["apiVersion"], obj["kind"])
            known = gvr is not None
            if not known:
                self._problems.warning(f"kind {obj['kind']}: the API has no {obj['apiVersion']}")
            if gvr is None:
                self._surface = None
                continue
            want = Desired(gvr._replace(version=obj["apiVersion"].rpartition("/")[2]), obj)
            found[want.key] = want
        return dict(sorted(found.items(), key=lambda item: FIRST.get(item[0].resource, len(FIRST))))

    async def _list(self, kinds: Iterable[GVR]) -> tuple[dict[Key, Object], set[str]]:
        """All objects with a mode, and the resources that could not be listed."""
        live: dict[Key, Object] = {}
        unread: set[str] = set()
        for gvr in {gvr.qualified: gvr for gvr in kinds}.values():
            version = self._watches.resource_version(gvr)
            try:
                found = await self._client.list(gvr, label_selector=MODE_LABEL, resource_version=version)
            except StatusError as error:
                if is_not_served(error):
                    self._surface = None
                unread.add(gvr.qualified)
                self._problems.warning(f"{gvr.qualified}: {error}")
                continue
            for obj in found.get("items") or ():
                live[Key(gvr.qualified, o.namespace(obj), o.name(obj))] = obj
        return live, unread

    # -- writes ----------------------------------------------------------------------------------------------

    async def _try(
        self, write: Write, gvr: GVR, wanted: Mapping[Key, Desired], live: Mapping[Key, Object]
    ) -> bool:
        """Do one write. Returns False if the API refused it."""
        verb, key = write
        try:
            if verb is Verb.APPLY:
                await self._apply(key, wanted[key], live.get(key))
            elif verb is Verb.CREATE:
                await self._create(key, wanted[key])
            elif verb is Verb.RELABEL:
                await self._relabel(key, gvr)
            else:
                request = self._client.delete_object(gvr, live[key], propagationPolicy="Background")
                await ignore_not_found(request)
                log.info("deleted, since no manifest holds it", extra={"object": str(key)})
        except StatusError as error:
            self._problems.warning(f"{key}: {verb}: {error}")
            return False
        return True

    async def _spare_data(self, key: Key, owner: Object) -> bool:
        """Handle an unwanted object that owns data. Returns False if a later sweep can delete it."""
        if key.resource == STATEFULSETS.qualified:
            await owners.release_claims(self._client, owner)
            return False
        self._problems.warning(f"{key}: no manifest holds it, but it is kept because it owns data")
        return True

    async def _apply(self, key: Key, want: Desired, found: Object | None) -> None:
        """Apply the manifest. Values that others set for its fields are replaced, all other fields stay."""
        made = await self._client.patch(
            want.gvr, key.name, want.obj, key.namespace, content_type=APPLY, params=AS | {"force": "true"}
        )
        version = o.meta(made)["resourceVersion"]
        if found is None or o.meta(found)["resourceVersion"] != version:
            log.info("applied", extra={"object": str(key)})
        self._applied[key] = Applied(want.obj, version)

    async def _create(self, key: Key, want: Desired) -> None:
        """Create the object. One that exists without a mode was not in the list: it only gets the mode."""
        request = self._client.create(want.gvr, want.obj, key.namespace, params=AS)
        if await ignore_already_exists(request) is None:
            await self._relabel(key, want.gvr)

    async def _relabel(self, key: Key, gvr: GVR) -> None:
        labels = {"metadata": {"labels": {MODE_LABEL: ENSURE_EXISTS}}}
        await ignore_not_found(self._client.patch(gvr, key.name, labels, key.namespace, params=AS))


def _prunable(surface: Surface) -> list[GVR]:
    """All kinds whose objects an add-on can hold."""
    return [
        found.gvr
        for found in surface.resources
        if found.verbs >= NEEDED_VERBS and found.gvr.qualified not in NEVER
    ]
