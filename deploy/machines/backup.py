"""`hardway restore` for a cluster on machines."""

from __future__ import annotations

import os
import shlex
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from apimachinery import strictpath
from deploy.addons import folders
from deploy.addons.folders import PRIVATE
from deploy.advice import hardway
from deploy.backup import archive, building, etcd, files, fitting, images, plan, restore, unpacking, volumes
from deploy.backup.archive import BackupError
from deploy.backup.fitting import Restoration
from deploy.bringup import recovery
from deploy.hosts.files import write_files
from deploy.inventory import kept, objects, places
from deploy.inventory.volumes import STORED_PODS, title_of
from deploy.machines.ssh import Remote
from deploy.machines.up import Up, ask, authority
from deploy.plan import folder
from deploy.plan.folder import has_cluster
from deploy.plan.state import State
from deploy.plan.units import PKI
from deploy.topology import Host

DATA = "/var/lib/etcd"
RECEIVE = f"umask 077; mkdir -p {DATA} && tar -x --no-same-owner -C {DATA}"


def restore_on_machines(run: Up, file: Path) -> list[str]:
    """Send each machine its part of a backup, before the first `up`. Returns the summary for the user.

    Raises BackupError, MachineError or OSError.
    """
    topology, state = run.topology, run.state
    with restore.unpacked(file, state) as content:
        made = fitting.fitted(content, topology)
        _refuse_used(run)
        controllers = topology.by_role("controller")
        for host in controllers:
            etcd.make_member(content.snapshot, topology, host, content.folder / "members" / host.name)
        folder.claim(state.root, machines=True)
        folder.record_version(state.root, made.topology.release)
        building.write_keys(content, state.root / "pki")  # `clean` recognizes our machines by these keys
        for host in controllers:
            ask(host, "reserve", authority(state))
            _send(host, content.folder / "members" / host.name)
            run.report.step(f"{host.name}: etcd data restored")
        for host in topology.hosts:
            _send_files(made, state, host)
        for host in topology.nodes:
            _send_volumes(run, host, made)
        write_files(
            folders.changes_folder(state), {name: (data, PRIVATE) for name, data in content.addons.items()}
        )
        made.gone.extend(images.bring_back(content, topology, state.images, made.renamed))
        recovery.expect_after_restore(state, objects.below(made.stored, STORED_PODS))
        made.gone.extend(
            f"{title_of(each)}: machines share no volumes, so its pods cannot start"
            for each in plan.missing_shared(made.stored, ())
        )
        return [*made.report(), *_keep_host_paths(made, state)]


def _refuse_used(run: Up) -> None:
    """Raise BackupError if the machines or the state folder already hold a cluster.

    Verify the backup first, because the message advises the user to delete that cluster.
    """
    run.examine()
    used = [name for name, found in run.found.items() if found["store"] or found["active"]]
    advice = f"The backup is intact. Run `{hardway('clean')}` to remove that cluster and its data"
    if used:
        raise BackupError(f"{', '.join(used)}: in use by a cluster. {advice}")
    if has_cluster(run.state.root):
        raise BackupError(f"restore: cluster {run.topology.name!r} already exists. {advice}")


def _send_key(host: Host, path: str, data: bytes) -> None:
    # `install` keeps an existing file as a numbered backup.
    Remote(host).run(f"install -D -m 600 --backup=numbered /dev/stdin {shlex.quote(path)}", give=data)


def _send_files(made: Restoration, state: State, host: Host) -> None:
    """Restore a machine's keys, and the files that the topology's flags refer to, but no other paths."""
    named = files.named_by_flags(made.topology, host)
    found = {}
    if tar := made.content.host_tar(archive.FILES, made.predecessor(host)):
        base = made.content.folder / "machines" / host.name
        unpacking.into_host(tar, base, owners=False)
        copies = {path: base / places.folder_of(path) for path in named}
        inside = (path for path, copy in copies.items() if copy.resolve().is_relative_to(base))
        found = {path: copies[path].read_bytes() for path in inside if strictpath.is_file(copies[path])}
    if host.role == "controller":
        found |= building.keys_of_controller(made.content, made.topology, state, host)
    for path, data in found.items():
        if path in named or str(Path(path).parent) == PKI:
            _send_key(host, path, data)
        else:
            made.gone.append(f"{path!r} on {host.name}: no flag in the topology refers to it")


def _keep_host_paths(made: Restoration, state: State) -> Iterator[str]:
    """Unpack hostPath volumes and other files into `kept/`, to avoid overwriting a machine's folders."""
    for part, title in ((archive.HOST_PATHS, "hostPath volumes"), (archive.FILES, "other files")):
        for tar in made.content.below(part):
            place = kept.new_place(state, tar.stem)
            unpacking.into_host(tar, place, owners=os.geteuid() == 0)
            yield f"The {title} of {tar.stem} are in {place}. Copy the files that you need to the machine."
    if shared := made.content.shared_volumes:
        place = kept.new_place(state, "shared")
        unpacking.into_host(shared, place, places.folder_of(places.PROVISIONED), owners=os.geteuid() == 0)
        yield f"The data of the volumes that all nodes shared is in {place}."


def _send(host: Host, data_dir: Path) -> None:
    def give(stdin: IO[bytes]) -> None:
        with tarfile.open(fileobj=stdin, mode="w|") as tar:
            for path in sorted(data_dir.iterdir()):
                tar.add(path, path.name)

    Remote(host).run(RECEIVE, give=give)


def _send_volumes(run: Up, host: Host, made: Restoration) -> None:
    for tar in made.tars(host.name):
        _, place = Remote(host).run(volumes.aside_script(sorted(made.saved[tar])))
        if place:
            run.report.step(f"{host.name}: its older copies of the volumes are now in {place.strip()}")
        _send_file(host, volumes.unpack_script(volumes.DIRECTORY, owners=True), tar)
        run.report.step(f"{host.name}: restored the volumes of {tar.stem}")
    if empty := made.placement.empty.get(host.name):
        Remote(host).run(volumes.empty_script(volumes.DIRECTORY, empty))


def _send_file(host: Host, script: str, path: Path) -> None:
    with path.open("rb") as file:
        Remote(host).run(script, give=lambda stdin: shutil.copyfileobj(file, stdin))
