"""Unpacks the tars of a backup, which may come from anywhere, so that nothing is written outside.

GNU tar is safe only in an empty folder: it would follow a link that an earlier tar has left. So each tar gets
a new folder, and its content is then renamed to its place, without following any link.
"""

from __future__ import annotations

import os
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from deploy.backup import volumes
from deploy.backup.archive import BackupError
from deploy.inventory import hostfiles
from deploy.inventory.hostfiles import is_real_folder
from deploy.plan import folder


def into_host(tar: Path, base: Path, below: PurePosixPath | str = "", *, owners: bool = True) -> list[str]:
    """Unpack a tar into a host's folder, or `below` it. Returns the paths that it has left out.

    Raises BackupError, OSError.
    """
    fresh = tar.with_suffix(".unpacked")
    fresh.mkdir()
    run(volumes.unpack_script(str(fresh / below), owners=owners and _has_users()), tar)
    left_out = []
    for path in _unsafe(fresh):
        folder.remove(path)
        left_out.append(str(path.relative_to(fresh)))
    base.mkdir(parents=True, exist_ok=True)
    _merge(fresh, base)
    return left_out


def _unsafe(base: Path) -> Iterator[Path]:
    """The entries through which a later command could write to the machine. Outer ones come first.

    The caller must remove each before it asks for the next, or the search would follow it.
    """
    yield from [path for path in base.iterdir() if path.name not in hostfiles.PARTS]
    for pattern in sorted(hostfiles.FOLDERS, key=lambda each: each.count("/")):
        yield from filter(Path.is_symlink, _entries(base, pattern))
    for pattern in hostfiles.OF_THE_DAEMONS:
        for path in _entries(base, pattern):
            # A pod's hostPath may have the name of a log.
            is_plain = is_real_folder(path) or stat.S_ISREG(path.lstat().st_mode)
            is_data = is_plain and pattern == hostfiles.LOGS
            if hostfiles.is_of_the_daemons(PurePosixPath(path.relative_to(base))) and not is_data:
                yield path


def _entries(base: Path, pattern: str) -> list[Path]:
    """The entries that match a pattern. Unlike `glob`, it finds broken links, and follows none."""
    found = [base]
    for name in pattern.split("/"):
        found = [
            entry for each in filter(is_real_folder, found) for entry in each.iterdir() if entry.match(name)
        ]
    return found


def _merge(source: Path, target: Path) -> None:
    """Move the content of one folder into another, and remove the first."""
    for entry in list(source.iterdir()):
        if is_real_folder(entry) and is_real_folder(target / entry.name):
            _merge(entry, target / entry.name)
        else:
            entry.rename(target / entry.name)  # it fails between a folder and anything else
    source.rmdir()


def _has_users() -> bool:
    """False in a rootless cluster that has only one user id."""
    return sum(int(line.split()[2]) for line in Path("/proc/self/uid_map").read_text().splitlines()) > 1


def run(script: str, given: Path = Path(os.devnull)) -> None:
    """Run a shell command with a file as its input. Raises BackupError, OSError."""
    with given.open("rb") as stdin:
        done = subprocess.run(["sh", "-c", script], stdin=stdin, capture_output=True, check=False)
    if done.returncode != 0:
        said = done.stderr.decode(errors="replace").strip().splitlines()
        raise BackupError(f"files cannot be restored: {said[0] if said else f'exit code {done.returncode}'}")
