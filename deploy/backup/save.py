"""Backs up a running cluster. A failure leaves no partial backup."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from apimachinery import strictpath
from apimachinery.objects import Object
from componentbase import interrupts
from deploy.addons.folders import Folders, changes
from deploy.advice import hardway
from deploy.backup import archive, etcd, files, images, keys, topologies, volumes
from deploy.backup.archive import About, BackupError, Writer
from deploy.backup.podimages import PodImages
from deploy.backup.programs import Access
from deploy.bringup import formerworkers
from deploy.images import stored
from deploy.inventory import objects
from deploy.inventory.folders import Inventory, former_workers
from deploy.inventory.keys import BY_A_PLUGIN, ENCRYPTION, Keyring
from deploy.inventory.volumes import STORED_PODS, format_names
from deploy.plan import folder, losses
from deploy.plan.state import State
from deploy.system.scratch import guarded
from deploy.topology import Host, Topology

PARTS = (archive.VOLUMES, archive.IMAGES)  # the parts that the user can exclude
UNREADABLE = "unreadable"  # the user can also exclude objects that no key can decrypt


@dataclass(frozen=True)
class Source:
    """The running cluster to back up, whether local or on machines. `nodes` are the hosts that run pods."""

    topology: Topology
    state: State
    access: Access
    nodes: Sequence[Host]
    topology_file: Path | None = None

    @property
    def has_host_folders(self) -> bool:
        """Whether the hosts' files are in the state folder. On machines, any such folders are leftovers."""
        return self.access(self.topology.hosts[0]).state_folder is not None


def addresses(topology: Topology) -> dict[str, str]:
    """Return the network settings that API objects contain, and that a restore therefore must keep."""
    network = topology.network
    return {
        "pods": str(network.pods),
        "services": str(network.services),
        "clusterDNS": network.cluster_dns,
        "clusterDomain": network.cluster_domain,
        **(
            {"ipv6.pods": str(ipv6.pods), "ipv6.services": str(ipv6.services)}
            if (ipv6 := network.ipv6)
            else {}
        ),
    }


def save(source: Source, file: Path, without: Collection[str], say: Callable[[str], None]) -> About:
    """Write a backup of the cluster. The caller holds the cluster's lock. Raises BackupError or OSError."""
    topology, state = source.topology, source.state
    if formerworkers.is_unfinished(state) or strictpath.exists(state.root / losses.RESTORING / losses.READY):
        raise BackupError(
            f"a command was interrupted while it was moving data; run `{hardway('up')}` to finish the move"
        )
    settings = _settings(source)
    # A former worker still holds the volumes that did not fit on any other worker.
    former = former_workers(topology, state) if source.has_host_folders else []
    workers = [*source.nodes, *(Host(name, "worker", "") for name in former)]
    with contextlib.ExitStack() as stack:
        if archive.IMAGES not in without:
            stack.enter_context(
                stored.alone(state.images, lambda: say("waiting for an image load to finish"))
            )
        writer = stack.enter_context(archive.writing(file))
        for name, content in settings.items():
            writer.add(name, content)
        copied = volumes.Volumes([source.access(host) for host in workers], state, file.parent, say)
        stack.callback(copied.close)
        if archive.VOLUMES not in without:
            copied.begin()  # the slow part comes first, so that the snapshot is close to the pause
        scratch = stack.enter_context(_scratch_folder(state))
        keyring, found, lacks = _take_snapshot(source, scratch / archive.SNAPSHOT, without, say)
        inventory = Inventory.of(topology, state, found)
        if archive.VOLUMES not in without:
            lacks += inventory.outside([host.name for host in workers])
            copied.save(inventory, writer)
        for host in dict.fromkeys([*topology.hosts, *workers]):
            lacks += files.save(host, source.access(host), inventory, writer)
        if archive.IMAGES not in without:
            lacks += _save_images(source, writer, scratch, keyring, found)
        writer.add(ENCRYPTION, keyring.configuration)
        with writer.member(archive.SNAPSHOT) as member, (scratch / archive.SNAPSHOT).open("rb") as snapshot:
            shutil.copyfileobj(snapshot, member)
        names = images.loaded(state), images.pushed(topology, state)
        about = About(
            archive.FORMAT,
            topology.name,
            addresses(topology),
            sorted(without),
            *names,
            lacks,
            topology.release,
        )
        writer.add(archive.ABOUT, about.encoded())
    return about


def _settings(source: Source) -> dict[str, bytes]:
    """Return the backup members that come from the state folder: keys, add-ons and the topology."""
    found = {name: (source.state.root / "pki" / name).read_bytes() for name in archive.SIGNING}
    found[archive.PKI] = archive.encoded_files(keys.from_state_folder(source.topology, source.state))
    folders = Folders(source.topology, source.state)
    addons = folders.user_files() if source.has_host_folders else changes(source.state)
    found[archive.ADDONS] = archive.encoded_files(addons)
    if source.topology_file:
        found[archive.TOPOLOGY] = topologies.encoded(source.topology_file)
    return found


@contextlib.contextmanager
def _scratch_folder(state: State) -> Iterator[Path]:
    scratch = state.root / folder.SAVING
    folder.remove(scratch)  # left over from a backup during which the machine went down
    with contextlib.ExitStack() as stack:
        with interrupts.deferred():
            scratch.mkdir(mode=0o700)
            stack.callback(folder.remove, scratch)
            stack.enter_context(guarded(scratch))
        yield scratch


def _save_images(
    source: Source, writer: Writer, scratch: Path, keyring: Keyring, found: Mapping[str, Object]
) -> list[str]:
    """Add the images, and tie the snapshot's pods to theirs. Returns messages about missing images."""
    images.save(source.state, writer)
    nodes = {host.name: source.access(host) for host in source.nodes}
    of_pods = PodImages(source.topology, source.state, nodes, writer, scratch)
    pods = {key: pod for key, pod in found.items() if key.startswith(STORED_PODS)}
    etcd.change_objects(scratch / archive.SNAPSHOT, of_pods.save(pods), keyring)
    return of_pods.lacks


def _take_snapshot(
    source: Source, file: Path, without: Collection[str], say: Callable[[str], None]
) -> tuple[Keyring, dict[str, Object], list[str]]:
    """Write an etcd snapshot. Returns its keys, its pods and volumes, and messages about missing keys."""
    topology, state, access = source.topology, source.state, source.access
    with file.open("w+b") as snapshot:
        host = etcd.save(topology, access, snapshot, say)
    values = etcd.values(file)
    choice = keys.choose(topology, state, access, host, values)
    if choice.unreadable and UNREADABLE not in without:
        raise BackupError(
            f"none of the cluster's keys can decrypt {format_names(choice.unreadable)}. "
            f"Put their key back into {choice.origin}, or delete them. "
            f"Use `--without {UNREADABLE}` to back up everything else"
        )
    lacks = [f"a key that opens {format_names(choice.unreadable)}"] if choice.unreadable else []
    if any(value.startswith(BY_A_PLUGIN) for value in values.values()):
        lacks.append("the keys of the KMS plugin, which its objects need")
    return choice.keyring, objects.decoded(values, choice.keyring), lacks
