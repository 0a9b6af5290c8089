"""Begins a new cluster with the content of a backup, before its first `up`."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from deploy.addons.folders import PRIVATE
from deploy.backup import archive, etcd, images, plan, volumes
from deploy.backup.archive import BackupError, Content
from deploy.backup.save import addresses
from deploy.bringup.registries import CERTS_D
from deploy.gateway.plan import REGISTRY_PORT
from deploy.hosts.start import write_files
from deploy.plan import folder, losses
from deploy.plan.state import State
from deploy.plan.units import ADDONS
from deploy.topology import Topology
from ociimage.errors import BadImage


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
    if has_cluster(state.root):
        raise BackupError(
            f"restore: cluster {topology.name!r} exists already; `hardway clean` removes it with its data"
        )
    state.make()
    scratch = state.root / losses.RESTORING
    folder.remove(scratch)  # of a restore that was killed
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
        folder.remove(scratch)
        if not finished and has_cluster(state.root):
            scratch.mkdir()  # a part is in place, so `up` must see that the rest is not


def _fitted(content: Content, topology: Topology) -> Restoration:
    stored = etcd.objects(content.snapshot, (plan.STORED_VOLUMES, plan.STORED_PODS))
    saved = {tar: volumes.names(tar) for tar in content.below(archive.VOLUMES)}
    workers = [host.name for host in topology.nodes]
    placement = plan.place(stored, {tar.stem: names for tar, names in saved.items()}, workers)
    etcd.change(content.snapshot, placement.changed)
    registry = "" if topology.on_machines else topology.local_registry_name or ""
    gone = (*placement.gone, *plan.losses(content.about, stored, registry))
    return Restoration(
        content, placement, saved, gone, plan.former_registries(content.about, stored, registry)
    )


def write_keys(content: Content, pki: Path) -> None:
    """Write the keys, with which `up` makes the certificates of the new cluster."""
    pki.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name in archive.KEYS:
        with os.fdopen(os.open(pki / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write((content.folder / name).read_bytes())


def into_local_cluster(file: Path, topology: Topology, state: State) -> list[str]:
    """Restore a cluster of simulated hosts. Returns the lines for the user. Raises BackupError, OSError.

    All is built beside its place, and gets there at the end. So a failure leaves no half cluster.
    """
    with prepared(file, topology, state) as made:
        content, new = made.content, State(state.name, made.content.folder / "new")
        for host in topology.by_role("controller"):
            etcd.make_member(content.snapshot, topology, host, new.host(host.name) / "var-lib" / "etcd")
            files = {name: (data, PRIVATE) for name, data in content.addons.items()}
            write_files(new.host(host.name) / ADDONS.lstrip("/"), files)
        for host in topology.nodes:
            _fill_worker(made, topology, new, host.name)
        if archive.REGISTRY in content.names:
            _run(
                volumes.unpack_script(str(images.storage(new)), owners=False),
                content.folder / archive.REGISTRY,
            )
        write_keys(content, new.root / "pki")
        images.bring_back(content.below(archive.IMAGES), state.images)
        for name in ("pki", "hosts"):
            (new.root / name).rename(state.root / name)
        return made.report()


def _fill_worker(made: Restoration, topology: Topology, state: State, host: str) -> None:
    directory = str(volumes.local_path(state, host))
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
