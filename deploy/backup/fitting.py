"""Maps a backup onto the topology of a new cluster, deciding which host receives which old host's data."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from apimachinery import interruptions
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import version
from deploy import migration
from deploy import topology as topologies
from deploy.advice import hardway
from deploy.backup import archive, etcd, plan
from deploy.backup.archive import BackupError, Content
from deploy.backup.save import addresses
from deploy.backup.volumes import names as names_in
from deploy.bringup import renaming
from deploy.hosts import staticpods
from deploy.inventory import keys, objects, volumes, workloads
from deploy.inventory.keys import Keyring
from deploy.plan import versions
from deploy.topology import Host, Topology
from deploy.topology.fields import HOST_NAME


@dataclass(frozen=True)
class Restoration:
    """A verified backup, together with the plan for restoring it into the cluster with `topology`."""

    content: Content
    topology: Topology
    original: Topology | None  # the topology stored in the backup
    stored: Mapping[str, Object]
    renamed: Mapping[str, str]  # maps each renamed worker's old name to its new name
    placement: plan.Placement
    saved: Mapping[Path, set[str]]  # the default class's volumes, keyed by their tar file
    gone: list[str]
    former_registries: list[str]

    def tars(self, host: str) -> list[Path]:
        """Return the tar files with the volumes that this host receives."""
        return [
            tar for tar, names in self.saved.items() if names and self.placement.hosts.get(tar.stem) == host
        ]

    def predecessor(self, host: Host) -> str:
        """Return the name of the backed-up host whose files `host` receives.

        A new controller receives the files of the backup's first controller.
        """
        if host.role == "worker" or self.original is None:
            return next((old for old, new in self.renamed.items() if new == host.name), host.name)
        names = [each.name for each in self.original.by_role(host.role)]
        return host.name if host.name in names else names[0]

    def former_workers(self) -> list[str]:
        """Return the backup's workers that the new cluster does not have, even under a new name."""
        tars = (*self.saved, *self.content.below(archive.HOST_PATHS))
        waiting = (old for old, new in self.placement.hosts.items() if old == new)
        old = {*_old_workers(self.original, self.stored), *(tar.stem for tar in tars), *waiting}
        return sorted(old - {topologies.ROUTER, *self.renamed, *(host.name for host in self.topology.hosts)})

    def report(self) -> list[str]:
        """Return the lines that summarize the restore for the user, including any lost data."""
        done = f"The backup was restored. Run `{hardway('up')}` to start the cluster."
        gone = (
            ["The following could not be restored:", *(f"  {line}" for line in self.gone)]
            if self.gone
            else []
        )
        names = [
            f"The workers can also reach the local registry as {name}." for name in self.former_registries
        ]
        return [done, *self.placement.moves, *names, *gone]


def fitted(content: Content, topology: Topology, kept: Collection[str] = ()) -> Restoration:
    """Plan the restore, and pin the snapshot's volumes to their new workers.

    `kept` names the images that the cluster has without the backup. Raises BackupError or OSError.
    """
    _check_network(content.about, topology)
    topology = _with_version(content.about, topology)
    original = topologies.load(content.topology) if content.topology else None
    values, keyring = etcd.values(content.snapshot), Keyring((content.folder / keys.ENCRYPTION).read_bytes())
    stored = objects.decoded(values, keyring, tuple(objects.FOR_PLACEMENT))
    saved = {tar: names_in(tar) for tar in content.below(archive.VOLUMES)}
    renamed = _renamed(_old_workers(original, stored), topology)
    placement = plan.place(
        stored,
        {tar.stem: names for tar, names in saved.items()},
        [host.name for host in topology.nodes],
        renamed,
        None if topology.on_machines else _takes_pods(stored),
        topology.shares,
    )
    etcd.change_objects(
        content.snapshot, placement.changed | _interrupted(stored | placement.changed), keyring
    )
    registry = "" if topology.on_machines else topology.local_registry_name or ""
    gone = [*placement.gone, *plan.losses(content.about, stored, registry, kept)]
    registries = plan.former_registries(content.about, stored, registry)
    return Restoration(content, topology, original, stored, renamed, placement, saved, gone, registries)


def _interrupted(stored: Mapping[str, Object]) -> dict[str, Object]:
    """Return the pods that had running containers, with a status that makes their kubelet run those again."""
    pods = {key: each for key, each in stored.items() if key.startswith(volumes.STORED_PODS)}
    return {key: new for key, pod in pods.items() if (new := interruptions.after_restore(pod)) != pod}


def _check_network(about: archive.About, topology: Topology) -> None:
    now = addresses(topology)
    for name, value in about.network.items():
        if now.get(name) != value:
            setting = "that" if name in now else "network.ipFamily: dual"
            raise BackupError(
                f"the backup's objects need network.{name}: {value}, but the topology has "
                f"{now.get(name, 'none')}. Set {setting} there, or pass a new --name without --topology"
            )


def _with_version(about: archive.About, topology: Topology) -> Topology:
    """Return the topology with the backup's version of Kubernetes, unless it names a version itself."""
    try:
        saved = version.release(about.kubernetes or migration.UNRECORDED_VERSION)
    except ValueError as error:
        raise BackupError(f"the backup's version of Kubernetes is not supported: {error}") from None
    topology = replace(topology, kept_version=saved)
    if about.kubernetes and versions.goes_back(saved, topology.release):
        raise BackupError(
            f"the backup's objects need Kubernetes {saved} or later, but the topology has "
            f"{topology.release}. Remove `kubernetesVersion` there"
        )
    return topology


def _old_workers(original: Topology | None, stored: Mapping[str, Object]) -> dict[str, str]:
    """Return the backup's workers as name -> address, from its topology or else from its Node objects."""
    found = {host.name: host.address for host in original.by_role("worker")} if original else {}
    for node in objects.below(stored, objects.NODES):
        is_worker = staticpods.NODE_LABELS.keys().isdisjoint(o.labels(node))
        may_count = original is None or original.on_machines  # a local cluster's other Nodes are simulated
        if may_count and is_worker and HOST_NAME.fullmatch(o.name(node)):
            first: Object = next(iter(o.status(node).get("addresses") or ()), {})
            found.setdefault(o.name(node), first.get("address", ""))
    return found


def _renamed(old: Mapping[str, str], topology: Topology) -> dict[str, str]:
    present = {host.name for host in topology.hosts}
    missing = {name: address for name, address in old.items() if name not in present}
    return renaming.pairs(missing, [host for host in topology.by_role("worker") if host.name not in old])


def _takes_pods(stored: Mapping[str, Object]) -> Callable[[str, str], bool]:
    """Return a function that checks whether the pods using an old host's volumes fit on a given worker."""
    from deploy.bringup.placement import Placement

    placement, found = Placement(stored, source=""), volumes.find(stored)
    pods = list(filter(workloads.is_evictable, objects.below(stored, volumes.STORED_PODS)))

    def takes(host: str, worker: str) -> bool:
        tied = [volume for volume in found if volume.host == host]
        users: dict[str, Object] = {}
        for volume in tied:
            present = [pod for pod in pods if volume.claim in volumes.claims_of(pod)]
            users |= {o.key(pod): pod for pod in present or volumes.future_users(stored, volume)}
        # An invalid host name must not be used as a folder name.
        if not users or not HOST_NAME.fullmatch(host):
            return True
        moving = [volume.persistent for volume in tied if volume.persistent]
        placement.take_back(list(users.values()), moving)
        return not placement.place(list(users.values()), moving, worker)

    return takes
