"""Builds a local cluster's state folder from a backup, except for the files that `up` generates."""

from __future__ import annotations

from pathlib import Path

from apimachinery import atomicfile
from apimachinery import objects as o
from deploy.addons.folders import PRIVATE
from deploy.backup import archive, etcd, plan, unpacking, volumes
from deploy.backup.archive import Content
from deploy.backup.fitting import Restoration
from deploy.bringup import formerworkers, recovery, renaming
from deploy.bringup.registries import CERTS_D, former_name_config
from deploy.hosts import files, keycopies
from deploy.hosts.edits import SET_ASIDE, Edits, refuse_way_out
from deploy.hosts.files import write_files
from deploy.inventory import keys, objects, places, unusedimages
from deploy.inventory.volumes import STORED_PODS, title_of
from deploy.plan import folder
from deploy.plan.state import State
from deploy.plan.units import ADDONS, ETC, units_for
from deploy.topology import ROUTER, Host, Topology

USUAL_ENCRYPTION = f"{ETC}/{keys.ENCRYPTION}"


def build(made: Restoration, new: State) -> None:
    """Populate the host folders and `pki` from a backup, and record any lost data in `made.gone`.

    Raises BackupError or OSError.
    """
    content, topology = made.content, made.topology
    for host in topology.hosts:
        _fill(made, new, host.name, made.predecessor(host))
        _settle_edits(made, new, host)
    for host in topology.by_role("controller"):
        _fill_controller(made, new, host)
    way = former_name_config(topology)
    registries = {f"{CERTS_D}/{name}/hosts.toml": (way, 0o644) for name in made.former_registries}
    for host in topology.nodes:
        write_files(new.host(host.name), registries)
    for name, new_name in made.renamed.items():
        renaming.remember(new.host(new_name), name, made.stored)
    _add_former_workers(made, new)
    _fill_shared(made, new)
    used = {*map(made.predecessor, topology.hosts), *made.former_workers()}
    unused = (tar.stem for tar in content.below(archive.FILES) if tar.stem not in used)
    made.gone.extend(f"the files of {name}: the cluster has no such host" for name in unused)
    if archive.REGISTRY in content.names:
        below = str(unusedimages.storage(new).relative_to(new.host(ROUTER)))
        unpacking.into_host(content.folder / archive.REGISTRY, new.host(ROUTER), below, owners=False)
    write_keys(content, new.root / "pki")
    folder.record_version(new.root, topology.release)
    recovery.expect_after_restore(new, objects.below(made.stored, STORED_PODS))


def _fill(made: Restoration, new: State, name: str, predecessor: str) -> None:
    """Restore a host's files from its predecessor in the backup, and the volumes assigned to the host."""
    base = new.host(name)
    parts = {
        archive.FILES: predecessor,
        archive.HOST_PATHS: predecessor if predecessor in made.renamed else name,
    }
    for part, old in parts.items():
        if tar := made.content.host_tar(part, old):
            left_out = unpacking.into_host(tar, base)
            made.gone.extend(
                f"{path!r} of {old}: it could point outside the state folder" for path in left_out
            )
    for tar in made.tars(name):
        unpacking.into_host(tar, base, places.folder_of(places.PROVISIONED))
    if empty := made.placement.empty.get(name):
        unpacking.run(volumes.empty_script(str(places.provisioned(new, name)), empty))


def _fill_shared(made: Restoration, new: State) -> None:
    """Restore the volumes that all nodes share. Those without data in the backup become empty."""
    if tar := made.content.shared_volumes:
        unpacking.into_host(tar, new.host(ROUTER), str(new.shared_volumes.relative_to(new.host(ROUTER))))
    if missing := plan.missing_shared(made.stored, volumes.names(tar) if tar else ()):
        unpacking.run(volumes.empty_script(str(new.shared_volumes), map(o.name, missing)))
        made.gone.extend(f"{title_of(each)}: its data; the volume is empty" for each in missing)


def _add_former_workers(made: Restoration, new: State) -> None:
    """Restore the folders of workers that are not in the new topology, so that `up` migrates their data."""
    workers = [host.name for host in made.topology.by_role("worker")]
    for name in made.former_workers():
        new.host(name).mkdir(parents=True, exist_ok=True)
        _fill(made, new, name, name)
        chosen = made.placement.hosts.get(name, "")
        if workers:
            formerworkers.name_successor(new, name, chosen if chosen in workers else workers[0])


def _settle_edits(made: Restoration, new: State, host: Host) -> None:
    """Keep the user's edits to generated files, or set them aside if host names or addresses changed."""
    edits = Edits(new.host(host.name))
    # `up` writes the encryption configuration that `backup` verified against the snapshot.
    keycopies.keep(edits.place(USUAL_ENCRYPTION), (made.content.folder / keys.ENCRYPTION).read_bytes())
    edits.place(USUAL_ENCRYPTION).unlink(missing_ok=True)
    if not edits.services():  # the backup has an edit record only for hosts with edits
        return
    edited = edits.edited()
    if (
        edited
        and made.original
        and _identity(made.original, host.name) != _identity(made.topology, host.name)
    ):
        edits.set_aside(edited)
        made.gone.append(
            f"your edits to {', '.join(edited)} on {host.name}: they were made for other hosts. "
            f"They were moved to the host's {SET_ASIDE}"
        )
    # A drop-in may move etcd's folder or the keys, and it can only be read together with its service file.
    files.prepare(edits.root, {}, units_for(made.topology, host, cgroup_root="/"))


def _identity(topology: Topology, name: str) -> object:
    """Return the names, addresses and etcd programs from the topology that a host's files depend on."""
    own = [host for host in topology.hosts if host.name == name]
    peers = () if any(host.role == "worker" for host in own) else topology.by_role("controller")
    return [(host.name, host.address, topology.change_of(host, "etcdlite").exec) for host in (*own, *peers)]


def _fill_controller(made: Restoration, new: State, host: Host) -> None:
    content, topology, base = made.content, made.topology, new.host(host.name)
    data_dir, wal_dir = keys.etcd_folder(topology, new, host), keys.wal_folder(topology, new, host)
    for each in filter(None, (data_dir, wal_dir)):
        refuse_way_out(base, each / "member")
    etcd.make_member(content.snapshot, topology, host, data_dir, wal_dir=wal_dir)
    write_files(base, {f"{ADDONS}/{name}": (data, PRIVATE) for name, data in content.addons.items()})
    for path, data in keys_of_controller(content, topology, new, host).items():
        write_files(base, {str(places.folder_of(path)): (data, PRIVATE)})


def keys_of_controller(content: Content, topology: Topology, new: State, host: Host) -> dict[str, bytes]:
    """Return the keys that a controller needs at non-default paths, as path -> content."""
    configuration = (content.folder / keys.ENCRYPTION).read_bytes()
    paths = keys.encryption_paths(topology, new, host)
    found = {path: configuration for path in paths if path != USUAL_ENCRYPTION}
    return found | {f"/{path}": data for path, data in content.other_keys.items()}


def write_keys(content: Content, pki: Path) -> None:
    """Write the backup's keys to `pki`, where `up` uses them to issue the new cluster's certificates."""
    pki.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, data in content.pki.items():
        # `backup` never saves a kubeconfig, and a forged one could run a program.
        if archive.KUBECONFIG not in name:
            atomicfile.write(pki / name, data, PRIVATE)
    for name in archive.KEYS:
        atomicfile.write(pki / name, (content.folder / name).read_bytes(), PRIVATE)
