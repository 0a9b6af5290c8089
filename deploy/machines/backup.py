"""`hardway backup` and `hardway restore` for a cluster on machines."""

from __future__ import annotations

import shlex
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from deploy.addons import folders
from deploy.addons.folders import PRIVATE
from deploy.backup import archive, etcd, images, restore, volumes
from deploy.backup.archive import BackupError
from deploy.backup.restore import Restoration
from deploy.backup.save import Source
from deploy.hosts.start import write_files
from deploy.inventory import kept
from deploy.machines import roster
from deploy.machines.ssh import Remote, command_line
from deploy.machines.up import Up, ask, authority
from deploy.plan import folder
from deploy.plan.state import State
from deploy.topology import Host, Topology

DATA = "/var/lib/etcd"
RECEIVE = f"umask 077; mkdir -p {DATA} && tar -x --no-same-owner -C {DATA}"


def source(topology: Topology, state: State, *, with_volumes: bool) -> Source:
    """A running cluster. Its API knows the workers that joined. Raises Unreachable, APIError, OSError."""
    workers = roster.workers(topology, state.kubeconfig) if with_volumes else []
    addons = folders.kept(state)
    own = {str(path.relative_to(addons)): path.read_bytes() for path in addons.rglob("*") if path.is_file()}
    return Source(topology, state, command_line, workers, own)


def restore_on_machines(run: Up, file: Path) -> list[str]:
    """Give each machine its part of a backup, before the first `up`. Returns the lines for the user.

    Raises BackupError, MachineError, OSError.
    """
    topology, state = run.topology, run.state
    with restore.prepared(file, topology, state) as made:
        _refuse_used(run)
        content, controllers = made.content, topology.by_role("controller")
        for host in controllers:
            etcd.make_member(content.snapshot, topology, host, content.folder / "members" / host.name)
        folder.claim(state.root, machines=True)
        restore.write_keys(content, state.root / "pki")  # by them, `clean` knows the machines as ours
        for host in controllers:
            ask(host, "reserve", authority(state))
            _send(host, content.folder / "members" / host.name)
            for path, data in restore.keys_of_controller(content, topology, state, host).items():
                _send_key(host, path, data)
            run.report.step(f"{host.name}: has its etcd data")
        for host in topology.nodes:
            _send_volumes(run, host, made)
        write_files(folders.kept(state), {name: (data, PRIVATE) for name, data in content.addons.items()})
        images.bring_back(content.below(archive.IMAGES), state.images)
        return [*made.report(), *_keep_host_paths(made, state)]


def _refuse_used(run: Up) -> None:
    """Call this only for a backup that is whole, since the user may follow its advice."""
    run.examine()
    used = [name for name, found in run.found.items() if found["store"] or found["active"]]
    advice = "The backup is whole. `hardway clean` removes that cluster with its data"
    if used:
        raise BackupError(f"{', '.join(used)}: in use by a cluster. {advice}")
    if restore.has_cluster(run.state.root):
        raise BackupError(f"restore: cluster {run.topology.name!r} exists already. {advice}")


def _send_key(host: Host, path: str, data: bytes) -> None:
    def give(stdin: IO[bytes]) -> None:
        stdin.write(data)

    # `install` keeps a file that is there under a numbered name.
    Remote(host).run(f"install -D -m 600 --backup=numbered /dev/stdin {shlex.quote(path)}", give=give)


def _keep_host_paths(made: Restoration, state: State) -> Iterator[str]:
    """A hostPath is a folder of the machine itself, so we do not write there."""
    for tar in made.content.below(archive.HOST_PATHS):
        place = kept.new_place(state, tar.stem)
        restore.unpack_host_paths(tar, place)
        yield f"The hostPath volumes of {tar.stem} are in {place}: copy them to a machine."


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
        run.report.step(f"{host.name}: has the volumes of {tar.stem}")
    if empty := made.placement.empty.get(host.name):
        Remote(host).run(volumes.empty_script(volumes.DIRECTORY, empty))


def _send_file(host: Host, script: str, path: Path) -> None:
    with path.open("rb") as file:
        Remote(host).run(script, give=lambda stdin: shutil.copyfileobj(file, stdin))
