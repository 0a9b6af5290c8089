"""Backs up volumes as one tar per host, using GNU tar.

The containers that use the volumes are paused on all hosts during the copy. The copy is therefore
crash-consistent, so a database can recover from it, even a replicated database. To guarantee this, a copy is
accepted only if no file has changed since its host was paused.
"""

from __future__ import annotations

import shlex
import tarfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from deploy.access.host import ClusterHost
from deploy.backup import pause, programs
from deploy.backup.archive import HOST_PATHS, VOLUMES, BackupError, Writer
from deploy.backup.programs import Failed
from deploy.inventory import places
from deploy.inventory.folders import Inventory
from ociimage import streams

DIRECTORY = places.PROVISIONED
REPLACED = f"{DIRECTORY}-replaced"
OPTIONS = "--numeric-owner --xattrs --xattrs-include='*' --acls"
ATTEMPTS = 3
CHANGED = 1  # tar's exit code if files changed while it was reading them
# Copies the files "$@", and fails if any of them changed after the time $since. File timestamps have a
# granularity of a few milliseconds, hence the sleep.
COPY = f"""
sleep 0.02
tar -c -b 128 --format=posix --sparse {OPTIONS} -f - -- "$@" || exit
changed=$(find "$@" \\( -type f -o -type d \\) -newerct "@$since" ! -newerct now -print -quit) ||
  exit {CHANGED}
[ -z "$changed" ] || {{ echo "$changed has changed during the copy" >&2; exit {CHANGED}; }}
"""


def _local_directory(worker: ClusterHost) -> Path | None:
    """Return the folder with a host's default StorageClass volumes, or None if it is on another machine."""
    return worker.state_folder and worker.state_folder / places.folder_of(DIRECTORY)


def _may_have_provisioned(worker: ClusterHost) -> bool:
    """Return True unless the host is known to have no volume of the default StorageClass."""
    directory = _local_directory(worker)
    return directory is None or any(directory.glob("pvc-*"))


def copy_script(directory: str, since: str) -> str:
    """Return a shell script that writes the volumes in `directory`, if any, to stdout as a tar."""
    place = shlex.quote(directory)
    return f"""
[ -d {place} ] || exit 0
cd {place} || exit 2
set -- pvc-*
[ -e "$1" ] || exit 0
since={shlex.quote(since)}
{COPY}"""


def save(
    workers: Sequence[ClusterHost], inventory: Inventory, writer: Writer, say: Callable[[str], None]
) -> None:
    """Add a consistent copy of all workers' volumes to the backup. Raises BackupError or OSError."""
    for attempts_left in reversed(range(ATTEMPTS)):
        try:
            with writer.all_or_none():
                _save_once(workers, inventory, writer, say)
            return
        except Failed as error:
            may_succeed = error.code == CHANGED or isinstance(error, pause.Interrupted)
            if not may_succeed or not attempts_left:
                raise BackupError(
                    f"{error.host}: its volumes cannot be copied: {error}. "
                    "Use `--without volumes` to back up everything else"
                ) from None
            say(f"{error.host}: {error}. Copying all volumes again.")


def _save_once(
    workers: Sequence[ClusterHost], inventory: Inventory, writer: Writer, say: Callable[[str], None]
) -> None:
    workers = [each for each in workers if _may_have_provisioned(each) or inventory.host_paths(each.host)]
    mounted = [
        (each, [DIRECTORY, *(str(places.path_of(path)) for path in inventory.host_paths(each.host))])
        for each in workers
    ]
    began = str(time.time())  # for a simulated host that is down, and so needs no pause
    with pause.paused(mounted, inventory.state) as paused:
        for worker in workers:
            try:
                for part, command in _copies(worker, inventory, paused.since.get(worker.host, began)).items():
                    with writer.member(f"{part}/{worker.host}.tar") as file:
                        programs.append(command, file, on_progress=paused.extend)
            except Failed as error:
                error.host = error.host or worker.host
                raise
    if hosts := ", ".join(paused.since):
        say(f"The containers with volumes on {hosts} were paused for {paused.seconds:.1f} s.")


def _copies(worker: ClusterHost, inventory: Inventory, since: str) -> dict[str, Sequence[str]]:
    """Return the commands that copy a worker's volumes, keyed by the backup part that each one writes."""
    copies: dict[str, Sequence[str]] = {}
    if (directory := _local_directory(worker)) is None:
        copies[VOLUMES] = programs.on_host(worker, copy_script(DIRECTORY, since))
    elif _may_have_provisioned(worker):
        copies[VOLUMES] = ["sh", "-c", copy_script(str(directory), since)]
    if folders := inventory.host_paths(worker.host):
        # Copy from the host's folder, because the host itself also sees the machine's files at these paths.
        place = shlex.quote(str(inventory.state.host(worker.host)))
        script = f"cd {place} || exit 2\nsince={shlex.quote(since)}\n{COPY}"
        copies[HOST_PATHS] = ["sh", "-c", script, "sh", *map(str, folders)]
    return copies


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
