"""Builds a cluster from a backup, before its first `up`. It checks the whole file before all else."""

from __future__ import annotations

import contextlib
import os
import shlex
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from deploy.addons.folders import PRIVATE
from deploy.backup import archive, etcd, images, plan, volumes
from deploy.backup.archive import BackupError, Content
from deploy.backup.save import addresses
from deploy.bringup import formerworkers
from deploy.bringup.registries import CERTS_D
from deploy.gateway.plan import REGISTRY_PORT
from deploy.hosts.start import write_files
from deploy.inventory import keys, objects, places, replacement
from deploy.inventory.folders import Inventory
from deploy.inventory.keys import Keyring
from deploy.inventory.volumes import some
from deploy.plan import folder, losses
from deploy.plan.state import State
from deploy.plan.units import ADDONS, ETC
from deploy.topology import Host, Topology
from ociimage.errors import BadImage


class ClusterExists(BackupError):
    """The backup is whole, but the state folder has a cluster. The message says how to replace it."""


@dataclass(frozen=True)
class Restoration:
    """A backup that is checked, and fitted to a new cluster. `saved` are its volumes, by their tar."""

    content: Content
    placement: plan.Placement
    saved: Mapping[Path, set[str]]
    gone: tuple[str, ...]
    former_registries: list[str]

    def tars(self, host: str) -> list[Path]:
        """The tars with the volumes for a host."""
        return [
            tar for tar, names in self.saved.items() if names and self.placement.hosts.get(tar.stem) == host
        ]

    def report(self) -> list[str]:
        """The lines for the user."""
        done = "The new cluster has the content of the backup. `hardway up` starts it."
        gone = ["These are gone:", *(f"  {line}" for line in self.gone)] if self.gone else []
        names = [f"Its workers know the local registry as {name} too." for name in self.former_registries]
        return [done, *self.placement.moves, *names, *gone]


def has_cluster(root: Path) -> bool:
    """True if a state folder has a cluster already, so that no backup can be restored there."""
    return folder.is_state(root) and ((root / "pki").exists() or (root / "hosts").exists())


def check(about: archive.About, topology: Topology) -> None:
    """Raise BackupError if the objects do not fit to the cluster's network."""
    now = addresses(topology)
    for name, value in about.network.items():
        if now.get(name) != value:
            raise BackupError(
                f"the backup's objects need network.{name}: {value}, but the topology has {now.get(name)}"
            )


@contextlib.contextmanager
def prepared(file: Path, topology: Topology, state: State) -> Iterator[Restoration]:
    """Unpack and check a backup in the state folder, until the block ends. Raises BackupError, OSError."""
    state.make()
    replacement.finish(state)
    scratch = state.root / losses.RESTORING
    was_interrupted, had_cluster = scratch.exists(), has_cluster(state.root)
    folder.remove(scratch)
    scratch.mkdir(mode=0o700)
    finished = False
    try:
        content = archive.read(file, scratch)
        check(content.about, topology)
        yield _fitted(content, topology)
        finished = True
    except BadImage as error:
        raise BackupError(f"{file}: {error}") from None
    finally:
        if not (scratch / losses.READY).exists():  # otherwise the next command goes on with it
            folder.remove(scratch)
            if not finished and (was_interrupted or (has_cluster(state.root) and not had_cluster)):
                scratch.mkdir()  # a part may be in place, so `up` must see that the rest is not


def _fitted(content: Content, topology: Topology) -> Restoration:
    values, keyring = etcd.values(content.snapshot), Keyring((content.folder / keys.ENCRYPTION).read_bytes())
    stored = objects.decoded(values, keyring)
    saved = {tar: volumes.names(tar) for tar in content.below(archive.VOLUMES)}
    workers = [host.name for host in topology.nodes]
    placement = plan.place(stored, {tar.stem: names for tar, names in saved.items()}, workers)
    etcd.change_volumes(content.snapshot, placement.changed, keyring)
    registry = "" if topology.on_machines else topology.local_registry_name or ""
    gone = [*placement.gone, *plan.losses(content.about, stored, registry)]
    if content.about.format < 3 and (closed := keyring.unreadable(values)):  # later ones name them
        gone.append(f"a key that opens {some(closed)}")
    return Restoration(
        content, placement, saved, tuple(gone), plan.former_registries(content.about, stored, registry)
    )


def write_keys(content: Content, pki: Path) -> None:
    """Write the keys, with which `up` makes the certificates of the new cluster."""
    pki.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name in archive.KEYS:
        with os.fdopen(os.open(pki / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write((content.folder / name).read_bytes())


def into_local_cluster(
    file: Path,
    topology: Topology,
    state: State,
    *,
    stop_old: Callable[[], AbstractContextManager[object]] | None = None,
    record: Callable[[Path], None] = lambda root: None,
) -> list[str]:
    """Restore a cluster of simulated hosts. Returns the lines for the user. Raises BackupError, OSError.

    All is built beside its place, and gets there at the end. So a failure leaves no half cluster. A cluster
    that is there is replaced only with `stop_old`, in whose block it is down. `record` writes the applied
    topology into a folder.
    """
    with prepared(file, topology, state) as made:
        exists = has_cluster(state.root)
        if exists and stop_old is None:
            raise ClusterExists(_exists_already(file, topology, state))
        new = State(state.name, made.content.folder / "new")
        _build(made, topology, new)
        record(new.root)
        images.bring_back(made.content.below(archive.IMAGES), state.images)
        with stop_old() if exists and stop_old else contextlib.nullcontext():
            state.refuse_running()
            old = replacement.commit(state, new.root)
        kept = [f"The volumes, keys and etcd's data of the old cluster are in {old}."] if old else []
        return [*made.report(), *kept]


def _exists_already(file: Path, topology: Topology, state: State) -> str:
    found = Inventory.of(topology, state, objects.current(topology, state)).volumes
    titles = [volume.title for volume in found if volume.persistent is not None]
    return (
        f"restore: the backup is whole, but cluster {topology.name!r} exists already"
        + (f", with {some(titles)}" if titles else "")
        + f". `hardway restore --replace {shlex.quote(str(file))}` replaces it, and keeps its data aside"
    )


def _build(made: Restoration, topology: Topology, new: State) -> None:
    content = made.content
    for host in topology.by_role("controller"):
        etcd.make_member(content.snapshot, topology, host, keys.etcd_folder(topology, new, host))
        files = {name: (data, PRIVATE) for name, data in content.addons.items()}
        write_files(new.host(host.name) / ADDONS.lstrip("/"), files)
        for path, data in keys_of_controller(content, topology, new, host).items():
            write_files(new.host(host.name), {str(places.folder_of(path)): (data, PRIVATE)})
    for host in topology.nodes:
        _fill_worker(made, topology, new, host.name)
    # A host that the topology lacks gets its folder too. So it is a former worker, and `up` hands over.
    for tar in content.below(archive.HOST_PATHS):
        unpack_host_paths(tar, new.host(tar.stem))
        if (successor := made.placement.hosts.get(tar.stem, tar.stem)) != tar.stem:
            formerworkers.name_successor(new, tar.stem, successor)
    if archive.REGISTRY in content.names:
        script = volumes.unpack_script(str(images.storage(new)), owners=False)
        _run(script, content.folder / archive.REGISTRY)
    write_keys(content, new.root / "pki")


def keys_of_controller(content: Content, topology: Topology, new: State, host: Host) -> dict[str, bytes]:
    """The keys at paths that `up` does not know, by those paths."""
    configuration = (content.folder / keys.ENCRYPTION).read_bytes()
    paths = keys.encryption_paths(topology, new, host)
    found = {path: configuration for path in paths if path != f"{ETC}/{keys.ENCRYPTION}"}
    return found | {f"/{path}": data for path, data in content.other_keys.items()}


def unpack_host_paths(tar: Path, base: Path) -> None:
    """Unpack the other volumes of a host into a folder like that of a host. Raises BackupError."""
    _run(volumes.unpack_script(str(base), owners=_has_users()), tar)


def _fill_worker(made: Restoration, topology: Topology, state: State, host: str) -> None:
    directory = str(places.provisioned(state, host))
    for tar in made.tars(host):
        _run(volumes.unpack_script(directory, owners=_has_users()), tar)
    if empty := made.placement.empty.get(host):
        _run(volumes.empty_script(directory, empty))
    way = f'server = "http://{topology.network.router.ip}:{REGISTRY_PORT}"\n[host]\n'.encode()
    files = {f"{CERTS_D}/{name}/hosts.toml": (way, 0o644) for name in made.former_registries}
    write_files(state.host(host), files)


def _has_users() -> bool:
    """False in a rootless cluster that has only one user id."""
    return sum(int(line.split()[2]) for line in Path("/proc/self/uid_map").read_text().splitlines()) > 1


def _run(script: str, given: Path = Path(os.devnull)) -> None:
    with given.open("rb") as stdin:
        done = subprocess.run(["sh", "-c", script], stdin=stdin, capture_output=True, check=False)
    if done.returncode != 0:
        said = done.stderr.decode(errors="replace").strip().splitlines()
        raise BackupError(f"files cannot be restored: {said[0] if said else f'exit code {done.returncode}'}")
