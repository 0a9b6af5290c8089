"""Backs up volumes as one tar per host, and one for the volumes that all hosts share, using GNU tar.

The volumes are first copied while their containers run. Then the containers are paused on all hosts, and only
the files that have changed are copied again. The result is crash-consistent, so a database can recover from
it, even a replicated database. To guarantee this, it is accepted only if no file has changed since its host
was paused.

A volume that no running container can write to is not examined during the pause. It is accepted if it is the
same after the pause as before it.
"""

from __future__ import annotations

import contextlib
import functools
import shlex
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from apimachinery import strictpath
from controllers.localpath.plan import SHARED_DIRECTORY
from deploy.access.host import ClusterHost
from deploy.backup import pause, programs, terminating
from deploy.backup.archive import HOST_PATHS, SHARED, VOLUMES, BackupError, Writer
from deploy.backup.copies import CHANGED, OPTIONS, Copy
from deploy.backup.pauser import Survey
from deploy.backup.programs import Failed
from deploy.inventory import places
from deploy.inventory.folders import Inventory
from deploy.plan.state import State
from ociimage import streams

DIRECTORY = places.PROVISIONED
REPLACED = f"{DIRECTORY}-replaced"
ATTEMPTS = 3


@dataclass(eq=False)
class _Part:
    """One tar of the backup: a host's volumes of the default class, its hostPaths, or the shared volumes."""

    kind: str
    hosts: Sequence[str]  # the hosts whose containers can write to the volumes
    copy: Copy
    folders: Sequence[str]  # where the volumes are on those hosts

    @property
    def owner(self) -> str:
        return ", ".join(self.hosts)

    @property
    def member(self) -> str:
        return SHARED if self.kind == SHARED else f"{self.kind}/{self.owner}.tar"

    def in_use(self, survey: Survey) -> set[str]:
        """Return the volumes that a container has mounted for writing, or whose copy is not complete."""
        mounted = {each for path in map(PurePosixPath, survey.writable) for each in (path, *path.parents)}
        return self.copy.unsettled() | {name for name in self.copy.names() if self._path(name) in mounted}

    def _path(self, name: str) -> PurePosixPath:
        if self.kind == HOST_PATHS:
            return places.path_of(PurePosixPath(name))
        return PurePosixPath(self.folders[0], name)


def _combined(surveys: Sequence[Survey], moment: Callable[[Iterable[float]], float]) -> Survey:
    """Combine the surveys of hosts that share a folder and a clock. `moment` chooses among their times."""
    return Survey(
        moment(each.time for each in surveys),
        {path for each in surveys for path in each.writable},
        {inode for each in surveys for inode in each.mapped},
    )


def _locally(script: str) -> list[str]:
    return ["sh", "-c", script]


@contextlib.contextmanager
def _on(host: str) -> Iterator[None]:
    """Attribute the failures of the block to a host."""
    try:
        yield
    except Failed as error:
        error.host = error.host or host
        raise


def _as_backup_error(error: Failed) -> BackupError:
    return BackupError(
        f"{error.host}: its volumes cannot be copied: {error}. "
        "Use `--without volumes` to back up everything else"
    )


class Volumes:
    """Copies the volumes of all workers. The copies are kept in unnamed files in the folder `scratch`."""

    def __init__(
        self, workers: Sequence[ClusterHost], state: State, scratch: Path, say: Callable[[str], None]
    ) -> None:
        self._workers = {worker.host: worker for worker in workers}
        self._state, self._scratch, self._say = state, scratch, say
        self._files = contextlib.ExitStack()
        self._parts: dict[tuple[str, ...], _Part] = {}

    def close(self) -> None:
        self._files.close()

    def begin(self) -> None:
        """Make the first copy of the default StorageClass's volumes. Raises BackupError or OSError."""
        self._add_provisioned()
        try:
            self._catch_up()
        except Failed as error:
            raise _as_backup_error(error) from None

    def save(self, inventory: Inventory, writer: Writer) -> None:
        """Add a consistent copy of all volumes to the backup. Raises BackupError or OSError."""
        self._add_provisioned()
        self._add_host_paths(inventory)
        for attempt in range(1, ATTEMPTS + 1):
            try:
                self._complete(skips_idle=attempt == 1)
                break
            except Failed as error:
                may_succeed = error.code == CHANGED or isinstance(error, pause.Interrupted)
                if not may_succeed or attempt == ATTEMPTS:
                    raise _as_backup_error(error) from None
                self._say(f"{error.host}: {error}. Pausing the containers again.")
        for part in self._parts.values():
            with writer.member(part.member) as file, part.copy.scratch:
                part.copy.write(file)

    def _add(
        self, kind: str, hosts: Sequence[str], folders: Sequence[str], copy: Callable[..., Copy]
    ) -> None:
        if (kind, *hosts) not in self._parts:
            scratch = self._files.enter_context(tempfile.TemporaryFile(dir=self._scratch))  # noqa: SIM115
            self._parts[(kind, *hosts)] = _Part(kind, hosts, copy(scratch), folders)

    def _add_provisioned(self) -> None:
        for name, worker in self._workers.items():
            if worker.state_folder is None:
                shell = functools.partial(programs.on_host, worker)
                self._add(VOLUMES, [name], [DIRECTORY], functools.partial(Copy, shell, DIRECTORY, "pvc-*"))
            elif any(strictpath.glob(local := worker.state_folder / places.folder_of(DIRECTORY), "pvc-*")):
                self._add(
                    VOLUMES, [name], [DIRECTORY], functools.partial(Copy, _locally, str(local), "pvc-*")
                )
        nodes = [name for name, worker in self._workers.items() if worker.state_folder is not None]
        if nodes and any(strictpath.glob(self._state.shared_volumes, "pvc-*")):
            copy = functools.partial(Copy, _locally, str(self._state.shared_volumes), "pvc-*")
            self._add(SHARED, nodes, [SHARED_DIRECTORY], copy)

    def _add_host_paths(self, inventory: Inventory) -> None:
        for name in self._workers:
            if paths := inventory.host_paths(name):
                # Copy from the host's folder, because the host itself also sees the machine's files there.
                copy = functools.partial(
                    Copy, _locally, str(self._state.host(name)), shlex.join(map(str, paths))
                )
                self._add(HOST_PATHS, [name], [str(places.path_of(path)) for path in paths], copy)

    def _catch_up(self) -> dict[_Part, set[str]]:
        """Update all copies while the containers run, and return the volumes that need a pause."""
        in_use = {}
        for part in self._parts.values():
            with _on(part.owner):
                survey = _combined(
                    [pause.survey(self._workers[host], part.folders) for host in part.hosts], min
                )
                part.copy.catch_up(survey)
                in_use[part] = part.in_use(survey)
        return in_use

    def _complete(self, *, skips_idle: bool) -> None:
        """Bring all copies to the same moment. With `skips_idle`, the pause covers only volumes in use."""
        in_use = self._catch_up()
        if any(in_use.values()) or not skips_idle:
            if terminating.wait(self._state.kubeconfig, self._workers, self._say, lambda: None):
                in_use = self._catch_up()
            self._finish_in_pause(in_use, skips_idle=skips_idle)
        for part in self._parts.values() if skips_idle else ():
            if idle := part.copy.names() - in_use[part]:
                with _on(part.owner):
                    part.copy.verify(idle)

    def _finish_in_pause(self, in_use: dict[_Part, set[str]], *, skips_idle: bool) -> None:
        folders = {
            name: [folder for part in self._parts.values() if name in part.hosts for folder in part.folders]
            for name in self._workers
        }
        with pause.prepared(
            [(self._workers[name], each) for name, each in folders.items()], self._state
        ) as hosts:
            terminating.wait(self._state.kubeconfig, self._workers, self._say, hosts.extend)
            of_stopped_host = Survey(time.time())
            with hosts.active():
                for part in self._parts.values():
                    # A shared volume can change until the last of its hosts is paused.
                    survey = _combined([hosts.surveys.get(host, of_stopped_host) for host in part.hosts], max)
                    in_use[part] |= part.in_use(survey)
                    if in_use[part] or not skips_idle:
                        with _on(part.owner):
                            part.copy.finish(in_use[part] if skips_idle else None, survey, hosts.extend)
        if names := ", ".join(name for name in hosts.surveys if folders[name]):
            self._say(f"The containers with volumes on {names} were paused for {hosts.seconds:.1f} s.")


def names(archive: Path) -> set[str]:
    """Return the names of the volumes in a host's tar. Raises BadImage."""
    if not archive.stat().st_size:
        return set()
    with streams.reading(f"{VOLUMES}/{archive.name}"), tarfile.open(archive, "r:") as tar:
        return {member.name.partition("/")[0] for member in tar}


def unpack_script(directory: str, *, owners: bool) -> str:
    """Return a shell command that unpacks a tar from stdin. Without `owners`, the caller owns all files."""
    owner = "--same-owner" if owners else "--no-same-owner"
    return (
        f"mkdir -p {shlex.quote(directory)} && tar -x -p {owner} {OPTIONS} -C {shlex.quote(directory)} -f -"
    )


def empty_script(directory: str, volumes: Iterable[str]) -> str:
    """Return a shell command that creates empty volume folders, as the provisioner does."""
    return shlex.join(["mkdir", "-p", "-m", "0777", "--", *(f"{directory}/{name}" for name in volumes)])


def aside_script(volumes: Iterable[str]) -> str:
    """Return a shell script that moves any of these volumes out of the way, and prints their new folder."""
    return f"""
for name in {shlex.join(volumes)}; do
  [ -e "{DIRECTORY}/$name" ] || continue
  [ -n "$to" ] || {{ mkdir -p {REPLACED} && to=$(mktemp -d {REPLACED}/XXXXXX) && echo "$to"; }} || exit 1
  mv "{DIRECTORY}/$name" "$to" || exit 1
done
"""
