"""The volumes in a backup: tars for each host, made and unpacked by GNU tar.

The containers that use them are paused while they are copied. So the copy is what a sudden end of these
programs would leave, from which a database recovers. A copy of files that change would be no such state. So
it counts only if no file has changed since it began.
"""

from __future__ import annotations

import shlex
import tarfile
from collections.abc import Iterable, Sequence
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
CHANGED = 1  # the exit code of tar for files that changed while it read them
# Copies the files "$@". The times of files have steps of some milliseconds, hence the sleep.
COPY = f"""
began=$(date +%s.%N) && sleep 0.02
tar -c -b 128 --format=posix --sparse {OPTIONS} -f - -- "$@" || exit
changed=$(find "$@" \\( -type f -o -type d \\) -newerct "@$began" ! -newerct now -print -quit) ||
  exit {CHANGED}
[ -z "$changed" ] || {{ echo "$changed has changed during the copy" >&2; exit {CHANGED}; }}
"""


def copy_script(directory: str) -> str:
    """A shell command that writes the volumes in `directory` as a tar, or nothing if there are none."""
    place = shlex.quote(directory)
    return f"""
[ -d {place} ] || exit 0
cd {place} || exit 2
set -- pvc-*
[ -e "$1" ] || exit 0
{COPY}"""


def save(host: ClusterHost, inventory: Inventory, provisioned: Sequence[str], writer: Writer) -> None:
    """Add the volumes of one host, all of one moment. Raises BackupError, OSError.

    `provisioned` is the command that copies the volumes of the default class. It is empty if there are none.
    """
    for attempts_left in reversed(range(ATTEMPTS)):
        try:
            with writer.all_or_none():
                _save_once(host, inventory, provisioned, writer)
            return
        except Failed as error:
            may_succeed = error.code == CHANGED or isinstance(error, pause.Expired)
            if not may_succeed or not attempts_left:
                raise BackupError(
                    f"{host.host}: its volumes cannot be copied: {error}. `--without volumes` saves the rest"
                ) from None


def _save_once(host: ClusterHost, inventory: Inventory, provisioned: Sequence[str], writer: Writer) -> None:
    state, folders = inventory.state, inventory.host_paths(host.host)
    copies = {VOLUMES: provisioned} if provisioned else {}
    if folders:
        # From the host's folder, since the host itself also sees the machine's files at these paths.
        script = f"cd {shlex.quote(str(state.host(host.host)))} || exit 2\n{COPY}"
        copies[HOST_PATHS] = ["sh", "-c", script, "sh", *map(str, folders)]
    if not copies:
        return
    paths = [DIRECTORY, *(str(places.path_of(folder)) for folder in folders)]
    with pause.paused(host, state, paths) as on_progress:
        for part, command in copies.items():
            with writer.member(f"{part}/{host.host}.tar") as file:
                programs.append(command, file, on_progress=on_progress)


def names(archive: Path) -> set[str]:
    """The volumes in the tar of a host. Raises BadImage."""
    if not archive.stat().st_size:
        return set()
    with streams.reading(f"{VOLUMES}/{archive.name}"), tarfile.open(archive, "r:") as tar:
        return {member.name.partition("/")[0] for member in tar}


def unpack_script(directory: str, *, owners: bool) -> str:
    """A shell command that unpacks a tar from its input. Without `owners`, all files are the caller's."""
    owner = "--same-owner" if owners else "--no-same-owner"
    return (
        f"mkdir -p {shlex.quote(directory)} && tar -x -p {owner} {OPTIONS} -C {shlex.quote(directory)} -f -"
    )


def empty_script(directory: str, volumes: Iterable[str]) -> str:
    """A shell command that makes empty volumes, as the provisioner does."""
    return shlex.join(["mkdir", "-p", "-m", "0777", "--", *(f"{directory}/{name}" for name in volumes)])


def aside_script(volumes: Iterable[str]) -> str:
    """A shell command that moves volumes aside, if a machine still has them. It prints their place."""
    return f"""
for name in {shlex.join(volumes)}; do
  [ -e "{DIRECTORY}/$name" ] || continue
  [ -n "$to" ] || {{ mkdir -p {REPLACED} && to=$(mktemp -d {REPLACED}/XXXXXX) && echo "$to"; }} || exit 1
  mv "{DIRECTORY}/$name" "$to" || exit 1
done
"""
