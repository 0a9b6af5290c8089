"""Gives the volumes of a worker that was removed or renamed to another worker.

The node affinity of a PersistentVolume cannot be changed. So the object is deleted and created again, and its
claim binds to it once more. A journal has the new objects meanwhile, and the next command goes on from it.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path, PurePosixPath

from apimachinery import atomicfile
from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import Api
from deploy.access.control import Control
from deploy.bringup import drain
from deploy.inventory import objects, places, volumes
from deploy.inventory.folders import Inventory, former_workers
from deploy.plan.folder import HANDOVER, remove
from deploy.plan.state import State
from deploy.topology import Topology

FORMAT = 1
SUCCESSOR = "successor"  # in a former worker's folder: the worker that has a part of its volumes already
VOLUMES = volumes.COLLECTIONS[volumes.STORED_VOLUMES]


@dataclass(frozen=True)
class Move:
    """One entry of the journal. `folder` is relative to each host's, and `volume` is the new object."""

    source: str
    target: str
    folder: str
    volume: Object


def is_unfinished(state: State) -> bool:
    """True if a command was interrupted, so that a PersistentVolume may be missing."""
    return (state.root / HANDOVER).exists()


def name_successor(state: State, former: str, successor: str) -> None:
    """Let the volumes of a former worker go to this one. Raises OSError."""
    atomicfile.write(state.host(former) / SUCCESSOR, successor.encode())


def left_behind(inventory: Inventory, name: str) -> list[tuple[str, PurePosixPath]]:
    """The volumes that a former worker still has, each with its folder."""
    return [(volume.title, folder) for volume, folder in inventory.on(name) if not volume.is_of_a_node]


@dataclass
class Handover:
    """The handover from all former workers of a cluster."""

    topology: Topology
    state: State
    say: Callable[[str], None]

    def before_the_start(self, applied: Topology | None) -> None:
        """Give a renamed worker the hostPaths of its old name, before a pod can find them empty.

        Raises OSError.
        """
        workers = self.topology.by_role("worker")
        addresses = {host.name: host.address for host in (applied or self.topology).hosts}
        new = [host for host in workers if host.name not in addresses or not self._has_started(host.name)]
        for name in former_workers(self.topology, self.state) if new else ():
            is_renamed, is_restored = name in addresses, len(new) == len(workers)
            if (is_renamed or is_restored) and not self._successor(name):
                best = next((host for host in new if host.address == addresses.get(name)), new[0])
                name_successor(self.state, name, best.name)
            if (successor := self._successor(name)) in [host.name for host in new]:
                stored = objects.current(self.topology, self.state)
                self._move_host_paths(Inventory.of(self.topology, self.state, stored), name, successor)

    def _successor(self, former: str) -> str:
        """The worker that was chosen for a former one's volumes, if the topology still has it."""
        file = self.state.host(former) / SUCCESSOR
        name = file.read_text() if file.exists() else ""
        return name if any(host.name == name for host in self.topology.by_role("worker")) else ""

    def _has_started(self, host: str) -> bool:
        return (self.state.host(host) / "etc-work").exists()

    def _move_host_paths(self, inventory: Inventory, source: str, target: str) -> None:
        found = list(inventory.on(source))
        tied = [folder for volume, folder in found if volume.host]
        for volume, folder in found:
            overlaps = any(each.is_relative_to(folder) or folder.is_relative_to(each) for each in tied)
            if not overlaps and not volume.is_of_a_node and self._is_free(target, folder):
                self._move_folder(source, target, folder)
                self.say(f"{volume.title}: its data in {volume.path} has moved from {source} to {target}")

    def run(self, api: Api) -> None:
        """Move the volumes that are tied to a former worker. Raises Unreachable, APIError, OSError."""
        if is_unfinished(self.state):
            self._carry_out(api, self._read_journal())
        for name in former_workers(self.topology, self.state):
            inventory = Inventory.of(self.topology, self.state, objects.from_api(api))
            if moves := list(self._plan(api, inventory, name)):
                journal = {"format": FORMAT, "moves": [asdict(move) for move in moves]}
                atomicfile.write(self.state.root / HANDOVER, json.dumps(journal).encode(), atomicfile.PRIVATE)
                self._carry_out(api, moves)

    def after_the_start(self, api: Api) -> None:
        """Do `run`, and name the volumes that former workers still have."""
        self.run(api)
        for name in former_workers(self.topology, self.state):
            inventory = Inventory.of(self.topology, self.state, objects.from_api(api))
            for title, folder in left_behind(inventory, name):
                self.say(f"warning: {title}: its data of {name} stays in {self.state.host(name) / folder}")

    def _read_journal(self) -> list[Move]:
        journal = json.loads((self.state.root / HANDOVER).read_bytes())
        if journal["format"] != FORMAT:
            raise ValueError(f"{self.state.root / HANDOVER} is of a later version of Hardway")
        return [Move(**move) for move in journal["moves"]]

    def _plan(self, api: Api, inventory: Inventory, source: str) -> Iterator[Move]:
        """All volumes of a worker go to the same successor, since a pod may use several."""
        target = self._successor(source) or self._emptiest(api, inventory)
        for volume, folder in inventory.on(source) if target else ():
            if volume.persistent is None or volume.host != source or o.is_terminating(volume.persistent):
                continue
            if self._is_free(target, folder):
                yield Move(source, target, str(folder), _as_new(volumes.moved(volume.persistent, target)))

    def _emptiest(self, api: Api, inventory: Inventory) -> str:
        """The worker with the fewest volumes, among those that take pods."""
        counts = Counter(volume.host for volume in inventory.volumes)
        closed = {o.name(node) for node in api.get("/api/v1/nodes")["items"] if _is_closed(node)}
        workers = [host.name for host in self.topology.by_role("worker")]
        return min(workers, key=lambda name: (name in closed, counts[name]), default="")

    def _is_free(self, host: str, folder: PurePosixPath) -> bool:
        """True if a host has nothing at this place, and no link or share leads elsewhere from there."""
        place = places.find(self.topology, self.state, host, str(places.path_of(folder)))
        return place.folder == folder and not os.path.lexists(self.state.host(host) / folder)

    def _move_folder(self, source: str, target: str, folder: PurePosixPath) -> None:
        old, new = self.state.host(source) / folder, self.state.host(target) / folder
        if not os.path.lexists(old) or os.path.lexists(new):
            return  # an earlier attempt has moved it
        control = Control(target, self.state.socket(target))
        if places.is_on_overlay(folder) and control.is_up():
            # A mounted overlay does not notice changes of its upper layer, so the files must go through it.
            _copy(old, Path(f"/proc/{control.pid()}/root{places.path_of(folder)}"))
            remove(old)
        else:
            new.parent.mkdir(parents=True, exist_ok=True)
            old.rename(new)
            atomicfile.sync_folder_if_possible(new.parent)

    def _carry_out(self, api: Api, moves: list[Move]) -> None:
        for move in moves:
            self._move_folder(move.source, move.target, PurePosixPath(move.folder))
            _replace(api, move.volume)
            self.say(f"{volumes.title_of(move.volume)}: has moved from {move.source} to {move.target}")
        for source in {move.source for move in moves} - {host.name for host in self.topology.hosts}:
            drain.forget_with_pods(api, source)  # a StatefulSet replaces a pod only once that is gone
        (self.state.root / HANDOVER).unlink()


def _copy(old: Path, new: Path) -> None:
    """Copy a file or a tree with all its attributes. It appears whole, and is on disk. Raises OSError."""
    unfinished = new.with_name(f".{new.name}.handover")
    script = """
        mkdir -p "$1" && rm -rf "$2" && cp -a "$0" "$2" && mv -T "$2" "$3" && sync --file-system "$3"
    """
    command = ["sh", "-c", script, *map(str, (old, new.parent, unfinished, new))]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise OSError(f"{old} cannot be copied, and stays: {done.stderr.strip()}. `hardway up` tries again")


def _is_closed(node: Object) -> bool:
    taints = o.spec(node).get("taints") or ()
    return bool(o.spec(node).get("unschedulable")) or any(t["effect"] != "PreferNoSchedule" for t in taints)


def _as_new(volume: Object) -> Object:
    """The object without what the API server sets."""
    old: Mapping[str, object] = volume["metadata"]
    metadata = {name: old[name] for name in ("name", "labels", "annotations", "finalizers") if name in old}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": volume["spec"]}


def _replace(api: Api, wanted: Object) -> None:
    """Put a PersistentVolume in the place of the one with its name. Idempotent."""
    path = f"{VOLUMES}/{o.name(wanted)}"
    with drain.unless_gone():
        if volumes.host_of(api.get(path)) == volumes.host_of(wanted):
            return
        # With this policy, no provisioner takes the deletion for a reason to remove the data.
        api.request("PATCH", path, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}, drain.MERGE)
        api.request("DELETE", path)
        api.request("PATCH", path, {"metadata": {"finalizers": None}}, drain.MERGE)
    api.request("POST", VOLUMES, wanted)
