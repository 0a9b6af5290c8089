"""Handles the data of former workers, which have a state folder but are no longer in the topology.

Their volumes move to other workers, and the rest of their data to `kept/`. A volume that fits on no worker
stays in the former worker's folder, and each later `up` retries the move.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from apimachinery import atomicfile, strictpath
from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import MERGE, Api
from deploy.access.control import Control, HostDown, NotResponding
from deploy.advice import hardway
from deploy.bringup import drain, drainrules, journal, renaming
from deploy.bringup.drainrules import DrainOptions
from deploy.bringup.handover import VOLUMES, Handover
from deploy.bringup.moveplan import Group, Planner
from deploy.inventory import kept, objects, places, volumes
from deploy.inventory.folders import Inventory, former_workers
from deploy.plan.state import State
from deploy.topology import Topology

SUCCESSOR = "successor"  # in a former worker's folder: names the worker that already has some of its volumes


def is_unfinished(state: State) -> bool:
    """Return True if a volume move or a worker rename was interrupted, so API objects may be out of date."""
    return journal.exists(state) or renaming.is_unfinished(state)


def name_successor(state: State, former: str, successor: str) -> None:
    """Record the preferred target for a former worker's volumes. Raises OSError."""
    atomicfile.write(state.host(former) / SUCCESSOR, successor.encode())


def tie(api: Api, group: Group, worker: str) -> None:
    """Pin each volume of a group to its current worker with a node affinity, unless it has one.

    Otherwise the volume's next pod would immediately start elsewhere, on an empty folder. Raises Unreachable,
    APIError.
    """
    for volume, persistent in zip(group.volumes, group.persistent, strict=True):
        if not volume.host:
            patch = {"spec": {"nodeAffinity": volumes.moved(persistent, worker)["spec"]["nodeAffinity"]}}
            api.request("PATCH", f"{VOLUMES}/{o.name(persistent)}", patch, MERGE)


@dataclass
class FormerWorkers:
    """Migrates the data of a cluster's former workers. Methods raise Unreachable, APIError and OSError."""

    topology: Topology
    state: State
    say: Callable[[str], None]

    @property
    def handover(self) -> Handover:
        return Handover(self.state, self.say)

    def has_work(self) -> bool:
        """Return True if there is a former worker, or an unfinished volume move or worker rename."""
        return is_unfinished(self.state) or bool(former_workers(self.topology, self.state))

    def refusals(self, applied: Topology | None, options: DrainOptions) -> Iterator[str]:
        """Yield a message for each worker that leaves the applied topology with protected pods."""
        known = {host.name for host in applied.hosts} if applied else None
        leaving = [name for name in former_workers(self.topology, self.state) if not known or name in known]
        stored = objects.current(self.topology, self.state, objects.FOR_PLACEMENT) if leaving else {}
        renamed = renaming.planned(self.topology, applied or self.topology, self.state)
        for name in leaving:
            allowed = options
            if name in renamed:  # its controllers create their pods again on the same host
                allowed = replace(options, ignore_daemonsets=True, disable_eviction=True)
            elif o.spec(stored.get(objects.NODES + name, {})).get("unschedulable"):
                allowed = replace(options, ignore_daemonsets=True)  # `kubectl drain` leaves these pods
            if problem := drainrules.explained(name, drainrules.refusals_while_down(stored, name, allowed)):
                yield f"{name} is no longer in the topology, but {problem.replace(name, 'it', 1)}."

    def before_the_start(self, applied: Topology | None) -> None:
        """Move data to new workers before their first start, so that no pod sees an empty hostPath."""
        renaming.rename_folders(self.topology, applied or self.topology, self.state, self.say)
        for name in former_workers(self.topology, self.state):
            successor = self._successor(name)
            if successor and not strictpath.exists(self.state.host(successor) / "etc-work"):
                self._move_host_paths(name, successor)

    def _successor(self, former: str) -> str:
        """Return the worker chosen to receive a former worker's volumes, or "" if there is none."""
        file = self.state.host(former) / SUCCESSOR
        name = file.read_text() if strictpath.exists(file) else ""
        return name if any(host.name == name for host in self.topology.by_role("worker")) else ""

    def _move_host_paths(self, source: str, target: str) -> None:
        """Move the hostPath folders that no PersistentVolume pins to `source`. Both hosts must be down."""
        inventory = Inventory.of(self.topology, self.state, objects.current(self.topology, self.state))
        found = list(inventory.on(source))
        tied = [folder for volume, folder in found if volume.host]
        has_choice = len(self.topology.by_role("worker")) > 1
        for volume, folder in found:
            if volume.claim and has_choice:
                continue  # its pod could start on another worker, so the handover pins it first
            old, new = self.state.host(source) / folder, self.state.host(target) / folder
            overlaps = any(each.is_relative_to(folder) or folder.is_relative_to(each) for each in tied)
            place = places.find(self.topology, self.state, target, str(places.path_of(folder)))
            if overlaps or volume.is_dispensable or place.folder != folder or os.path.lexists(new):
                continue
            new.parent.mkdir(parents=True, exist_ok=True)
            old.rename(new)
            self.say(f"{volume.title}: its data in {volume.path} has moved from {source} to {target}")

    def finish_interrupted(self, api: Api) -> None:
        """Finish interrupted moves and renames, because planning needs API objects that match the folders."""
        self.handover.finish(api)
        renaming.rename_objects(self.topology, self.handover, api)

    def plan(self, stored: Mapping[str, Object], source: str) -> list[Group]:
        """Plan where to move the pods and volumes of worker `source`, which may still be in the topology."""
        workers = [host.name for host in self.topology.by_role("worker") if host.name != source]
        # A Node looks Ready for a while after its host has gone down.
        running = [name for name in workers if self._is_up(name)]
        planner = Planner(Inventory.of(self.topology, self.state, stored), stored, source)
        return planner.plan(running or workers, self._successor(source))

    def _is_up(self, host: str) -> bool:
        """Return True if the host is running. An unresponsive host counts, as it may still run containers."""
        try:
            return bool(Control(host, self.state.socket(host)).pid())
        except HostDown as error:
            return isinstance(error, NotResponding)

    def _stopped_workers(self) -> list[str]:
        return [name for name in former_workers(self.topology, self.state) if not self._is_up(name)]

    def tie_volumes(self, api: Api) -> None:
        """Pin the volumes of former workers, so that their pods cannot start elsewhere without data."""
        for name in self._stopped_workers():
            for group in self.plan(objects.from_api(api, objects.FOR_PLACEMENT), name):
                tie(api, group, name)

    def after_the_start(self, api: Api) -> None:
        """Move the volumes of all former workers, delete their Nodes, and report where other data is kept."""
        self.finish_interrupted(api)
        self.tie_volumes(api)
        for name in self._stopped_workers():
            groups = self.plan(objects.from_api(api, objects.FOR_PLACEMENT), name)
            # Delete the pods first. Otherwise they could start without their data if the worker comes back.
            drain.forget_with_pods(api, name)
            for group in groups:
                if group.moves:
                    self.handover.move(api, group.moves)
            self._keep(Inventory.of(self.topology, self.state, objects.from_api(api)), name, groups)

    def _keep(self, inventory: Inventory, name: str, groups: Sequence[Group]) -> None:
        problems = {
            volume.title: group.problem
            for group in groups
            for volume in group.volumes
            if group.problem and volume.claim and volume.host
        }
        left = [(volume.title, folder) for volume, folder in inventory.on(name) if not volume.is_dispensable]
        place = kept.trim_worker(inventory, name) if problems else kept.keep_worker(inventory, name)
        for title, problem in problems.items():
            movers = f"`{hardway('up')}` or `{hardway('worker add')}`"
            self.say(f"warning: {title}: {problem}. {movers} will move it once a suitable worker exists")
        if place is None:
            return
        for title, folder in left:
            self.say(
                f"warning: {title}: its data from {name} was not moved to another worker. The data is "
                f"in {place / folder}"
            )
        if not left:
            self.say(f"the files that were written on {name} are in {place}")
