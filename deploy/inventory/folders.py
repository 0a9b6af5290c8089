"""Finds which folders on which hosts hold a cluster's volumes, and which volumes are stored elsewhere."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from apimachinery import strictpath
from apimachinery.objects import Object
from deploy.inventory import places, volumes
from deploy.inventory.places import Place
from deploy.inventory.volumes import Volume
from deploy.plan.folder import MARK, examine
from deploy.plan.state import State
from deploy.topology import ROUTER, Topology
from deploy.topology.fields import HOST_NAME

_PROVISIONED = places.folder_of(places.PROVISIONED)


@dataclass(frozen=True)
class Inventory:
    """The volumes of a cluster at one moment."""

    topology: Topology
    state: State
    volumes: Sequence[Volume]

    @classmethod
    def of(cls, topology: Topology, state: State, stored: Mapping[str, Object]) -> Inventory:
        """Build the inventory from the API objects that `deploy.inventory.objects` has read."""
        return cls(topology, state, volumes.find(stored))

    def place(self, volume: Volume, host: str) -> Place:
        return places.find(self.topology, self.state, host, volume.path)

    def on(self, host: str) -> Iterator[tuple[Volume, PurePosixPath]]:
        """Yield each volume that has a folder on the host, with its path relative to the host's state folder.

        A nested volume comes after the volume that contains it.
        """
        for volume in sorted(self.volumes, key=lambda each: len(PurePosixPath(each.path).parts)):
            if volume.path and volume.host in ("", host):
                folder = self.place(volume, host).folder
                if folder and folder != _PROVISIONED and os.path.lexists(self.state.host(host) / folder):
                    yield volume, folder

    def host_paths(self, host: str) -> list[PurePosixPath]:
        """Return a host's outermost volume folders, except those of the default StorageClass."""
        found = {folder for _, folder in self.on(host) if not _is_provisioned(folder)}
        return sorted(folder for folder in found if found.isdisjoint(folder.parents))

    def outside(self, hosts: Sequence[str]) -> Iterator[str]:
        """Describe each volume that cannot be copied, because its data is not in a folder of these hosts."""
        for volume in self.volumes:
            if volume.provider:
                yield f"{volume.title}: {volume.provider} has its data"
            elif volume.host and volume.host not in hosts:
                yield f"{volume.title}: its data is on {volume.host}, which is not a worker of the cluster"
            elif not volume.is_dispensable:
                found = (self.place(volume, host) for host in self._hosts_of(volume, hosts))
                reasons = (each.reason for each in found if each.is_users_folder or not volume.is_provisioned)
                if reason := next(filter(None, reasons), ""):
                    yield f"{volume.title}: its data is in {volume.path}, {reason}"

    def in_memory(self) -> Iterator[Volume]:
        """Yield the volumes whose data is only in memory, and so is lost when their host stops."""
        workers = [host.name for host in self.topology.nodes]
        for volume in self.volumes:
            hosts = self._hosts_of(volume, workers) if volume.path and not volume.is_dispensable else ()
            if any(self.place(volume, host).is_in_memory for host in hosts):
                yield volume

    @staticmethod
    def _hosts_of(volume: Volume, hosts: Sequence[str]) -> Sequence[str]:
        return [volume.host] if volume.host else hosts


def _is_provisioned(folder: PurePosixPath) -> bool:
    return folder.is_relative_to(_PROVISIONED) and folder.relative_to(_PROVISIONED).parts[0].startswith(
        "pvc-"
    )


def former_workers(topology: Topology, state: State) -> list[str]:
    """Return the workers that are no longer in the topology but still have a state folder."""
    present = {ROUTER, *(host.name for host in topology.hosts)}
    folders = [
        path
        for path in strictpath.glob(state.root, "hosts/*")
        if path.name not in present and strictpath.is_dir(path)
    ]
    folders = [path for path in folders if HOST_NAME.fullmatch(path.name) and not strictpath.is_symlink(path)]
    foreign = examine(state.root).foreign if folders and strictpath.exists(state.root / MARK) else ()
    ours = (path for path in folders if f"hosts/{path.name}" not in foreign)
    return sorted(path.name for path in ours if not _is_controller(state, path.name))


def _is_controller(state: State, name: str) -> bool:
    """Return True if the host was a controller.

    Its keys are checked first, because a worker may also hold etcd data.
    """
    pki = state.root / "pki" / name
    kubelet_key, etcd_key = pki / "kubelet-key.pem", pki / "etcd-peer-key.pem"
    is_worker = strictpath.exists(kubelet_key) and not strictpath.exists(etcd_key)
    return not is_worker and any(strictpath.glob(state.host(name), "var-lib/*/member"))
