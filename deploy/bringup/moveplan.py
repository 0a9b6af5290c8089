"""Plans where to move a worker's pods and volumes, without changing anything.

Pods that share a volume, and volumes that share a pod or a folder, form a group. A group always moves as a
whole.
"""

from __future__ import annotations

import os
import shutil
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from apimachinery import objects as o
from apimachinery import strictpath
from apimachinery.objects import Object
from deploy.bringup.journal import Move
from deploy.hosts import allowlist
from deploy.inventory import hostfiles, objects, places, volumes, workloads
from deploy.inventory.folders import Inventory
from deploy.inventory.volumes import Volume

RESERVE = 100_000_000  # bytes that a copy leaves free, since etcd is on the same disk


@dataclass
class Group:
    """Pods and volumes that must move together. Planning sets `target` and `moves`, or else `problem`."""

    pods: list[Object] = field(default_factory=list)
    volumes: list[Volume] = field(default_factory=list)
    target: str = ""
    moves: list[Move] = field(default_factory=list)
    problem: str = ""
    lacks_space: bool = False

    @property
    def persistent(self) -> list[Object]:
        """The group's PersistentVolumes."""
        return [volume.persistent for volume in self.volumes if volume.persistent is not None]

    def running_on(self, node: str) -> list[Object]:
        """Return the group's pods on this node. Its other pods are pending or do not exist yet."""
        return [pod for pod in self.pods if o.spec(pod).get("nodeName") == node]


class Planner:
    """Plans where to move the pods and volumes of the worker `source`, which may be down.

    `stored` must contain the collections in `objects.FOR_PLACEMENT`.
    """

    def __init__(self, inventory: Inventory, stored: Mapping[str, Object], source: str) -> None:
        from deploy.bringup.placement import Placement

        self._inventory = inventory
        self._stored = stored
        self._source = source
        self._placement = Placement(stored, source)
        pods = objects.below(stored, volumes.STORED_PODS)
        self._pods = [pod for pod in pods if not o.is_finished(pod)]
        self._folders = {volume.path: folder for volume, folder in inventory.on(source)}
        self._counts = Counter(volume.host for volume in inventory.volumes)

    def plan(self, workers: Sequence[str], preferred: str = "") -> list[Group]:
        """Return the groups in the order they should move, with those that fit nowhere last.

        Raises OSError.
        """
        # Groups with volumes go first, since we choose their node. Start with the most constrained group.
        waiting = sorted(self._groups(), key=lambda each: (not each.volumes, self._choices(each, workers)))
        placed: list[Group] = []
        while True:  # a pod may fit only after a pod to which it has an affinity is placed
            for group in waiting:
                self._place(group, workers if group.volumes else self._placement.nodes, preferred)
            if not any(group.target for group in waiting):
                return [*placed, *waiting]
            placed += [group for group in waiting if group.target]
            waiting = [group for group in waiting if not group.target]

    # -- groups -------------------------------------------------------------------------------------------

    def _pods_on(self, node: str) -> list[Object]:
        return [pod for pod in self._pods if o.spec(pod).get("nodeName", "") == node]

    def _groups(self) -> list[Group]:
        groups: list[Group] = []
        for volume in filter(self._must_move, self._inventory.volumes):
            new = Group(self._users(volume), [volume])
            for other in [each for each in groups if _belong_together(each, new)]:
                groups.remove(other)
                new.volumes += other.volumes
                new.pods += [pod for pod in other.pods if pod not in new.pods]
            groups.append(new)
        grouped = {o.key(pod) for group in groups for pod in group.pods}
        others = filter(workloads.is_evictable, self._pods_on(self._source))
        return [*groups, *(Group([pod]) for pod in others if o.key(pod) not in grouped)]

    def _must_move(self, volume: Volume) -> bool:
        persistent = volume.persistent
        if persistent is None or not volume.path or volumes.will_be_deleted(persistent, self._pods):
            return False
        if volume.host == self._source:
            place = self._inventory.place(volume, self._source)
            return place.folder is not None or place.is_shared or place.is_in_memory
        if o.spec(persistent).get("nodeAffinity") or not volume.claim or volume.path not in self._folders:
            return False
        # Without a node affinity, each worker may have a folder. The one in use has the claim's data.
        users = (pod for pod in self._pods if volume.claim in volumes.claims_of(pod))
        nodes = {o.spec(pod).get("nodeName", "") for pod in users} - {""}
        others = (host.name for host in self._inventory.topology.nodes if host.name != self._source)
        is_the_only = all(self._is_free(host, self._folders[volume.path], [volume]) for host in others)
        return nodes == {self._source} if nodes else is_the_only

    def _users(self, volume: Volume) -> list[Object]:
        """Return the pods that must fit on the volume's node: its current users, or else a future user."""
        running = [pod for pod in self._pods_on(self._source) if not o.is_terminating(pod)]
        for pods in (running, self._pods_on("")):
            if users := [pod for pod in pods if workloads.is_evictable(pod) and volumes.uses(pod, volume)]:
                return users
        return list(volumes.future_users(self._stored, volume))[:1]

    # -- workers ------------------------------------------------------------------------------------------

    def _choices(self, group: Group, workers: Sequence[str]) -> int:
        count = 0
        for worker in workers:
            count += not self._placement.place(group.pods, group.persistent, worker)
            self._placement.take_back(group.pods, group.persistent)
        return count

    def _place(self, group: Group, nodes: Sequence[str], preferred: str) -> None:
        if lack := self._disk_space_problem(group):
            group.problem, group.lacks_space = lack, True
            return
        reasons = {}
        for node in sorted(nodes, key=lambda name: self._rank(group, name, preferred)):
            try:
                moves = list(self._moves(group, node))
                reasons[node] = self._placement.place(group.pods, group.persistent, node)
            except FileExistsError as error:
                reasons[node] = str(error)
            if not reasons[node]:
                group.target, group.moves, group.problem = node, moves, ""
                # Volumes without a known pod stay together, since a future pod may use several.
                self._counts[node] += len(group.pods)
                return
        listed = "; ".join(f"{node}: {reason}" for node, reason in sorted(reasons.items()))
        group.problem = f"no worker fits ({listed or 'there is no other worker'})"

    def _rank(self, group: Group, name: str, preferred: str) -> tuple[bool, bool, bool, int]:
        """Return the sort key of a target worker, where the lowest is best.

        The criteria are, in order: preferred, schedulable, no path conflicts, fewest volumes.
        """
        spec = o.spec(self._stored.get(objects.NODES + name, {}))
        has_taint = any(taint["effect"] != "PreferNoSchedule" for taint in spec.get("taints") or ())
        is_closed = has_taint or bool(spec.get("unschedulable"))
        is_taken = not all(
            self._is_free(name, folder, group.volumes) for folder in self._top_level_folders(group)
        )
        return name != preferred, is_closed, is_taken, self._counts[name]

    # -- folders ------------------------------------------------------------------------------------------

    def _top_level_folders(self, group: Group) -> list[PurePosixPath]:
        """Return the group's volume folders that are not nested in another of its folders."""
        folders = {self._folders[each.path] for each in group.volumes if each.path in self._folders}
        return sorted(folder for folder in folders if folders.isdisjoint(folder.parents))

    def _disk_space_problem(self, group: Group) -> str:
        base = self._inventory.state.host(self._source)
        needed = sum(
            _size(base / folder) for folder in self._top_level_folders(group) if places.is_on_overlay(folder)
        )
        free = shutil.disk_usage(self._inventory.state.root).free if needed else 0
        if not needed or needed + RESERVE <= free:
            return ""
        return (
            f"the copy needs {(needed + RESERVE) / 1e6:.0f} MB of disk, but only {free / 1e6:.0f} MB are free"
        )

    def _moves(self, group: Group, target: str) -> Iterator[Move]:
        """Yield the moves that take a group's volumes to `target`.

        Raises FileExistsError if a destination path is in use.
        """
        tops = {top: self._destination(group, top, target) for top in self._top_level_folders(group)}
        unmoved = dict(tops)
        for volume, persistent in zip(group.volumes, group.persistent, strict=True):
            folder = self._folders.get(volume.path)
            if folder is None:  # there are no files to move, as in a shared folder of the machine
                there, here = (self._inventory.place(volume, host) for host in (target, self._source))
                if there != here or (there.folder and not self._is_free(target, there.folder, [volume])):
                    raise FileExistsError(f"its {volume.path} is a different folder")
                yield Move.of(persistent, self._source, target)
                continue
            top = next(each for each in tops if folder.is_relative_to(each))
            path = "" if tops[top] == top else str(places.path_of(tops[top] / folder.relative_to(top)))
            folders = (str(top), str(unmoved.pop(top))) if folder in unmoved else ("", "")
            yield Move.of(persistent, self._source, target, *folders, path=path)

    def _destination(self, group: Group, folder: PurePosixPath, target: str) -> PurePosixPath:
        """Choose a volume's folder on the target: the same path or, if that is in use, a sibling of it.

        A sibling is allowed only for a claim's volume. Raises FileExistsError if no folder is available.
        """
        path = places.path_of(folder)
        if self._is_free(target, folder, group.volumes):
            return folder
        beside = folder.with_name(f"{folder.name}-{self._source}")
        is_claimed = any(each.claim and not each.is_provisioned for each in group.volumes)
        is_named = any(volumes.mounts(pod, str(path)) for pod in group.pods)
        may_change = is_claimed and not is_named and not _has_machine_files(folder)
        if may_change and self._is_free(target, beside, group.volumes):
            return beside
        raise FileExistsError(f"its {path} is in use")

    def _is_free(self, host: str, folder: PurePosixPath, own: Sequence[Volume]) -> bool:
        """Return True if the folder is missing or empty on the host, and no volume or pod there uses it."""
        topology, state, path = self._inventory.topology, self._inventory.state, str(places.path_of(folder))
        if places.find(topology, state, host, path).folder != folder:
            return False  # a symlink or a shared folder redirects the path
        others = (each for each in self._inventory.volumes if each.persistent and each not in own)
        if any(each.host == host and volumes.overlap(each.path, path) for each in others):
            return False
        if any(volumes.mounts(pod, path) for pod in self._pods_on(host)) or _has_machine_files(folder):
            return False
        there, here = state.host(host) / folder, state.host(self._source) / folder
        return not os.path.lexists(there) or (_is_empty_folder(there) and not strictpath.is_file(here))


def _belong_together(one: Group, other: Group) -> bool:
    share_a_pod = any(pod in other.pods for pod in one.pods)
    return share_a_pod or any(volumes.overlap(a.path, b.path) for a in one.volumes for b in other.volumes)


def _is_empty_folder(path: Path) -> bool:
    return hostfiles.is_real_folder(path) and os.access(path, os.R_OK) and not any(path.iterdir())


def _has_machine_files(folder: PurePosixPath) -> bool:
    below = Path(places.path_of(folder))
    if not places.is_on_overlay(folder) or not os.path.lexists(below) or _is_empty_folder(below):
        return False
    view = allowlist.for_all_hosts()
    return view.shows(below) or any(below in folder.parents for folder in view.mounted)


def _size(top: Path) -> int:
    """Return the disk usage of a file or tree in bytes, ignoring files that a pod deletes meanwhile."""
    blocks = {}
    files = (Path(folder, name) for folder, _, names in os.walk(top) for name in (".", *names))
    for path in (top, *files):
        try:
            about = path.lstat()
        except FileNotFoundError:
            continue
        blocks[about.st_ino] = about.st_blocks
    return 512 * sum(blocks.values())
