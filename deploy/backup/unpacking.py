"""Unpacks the tar files of an untrusted backup, without writing outside the target folder.

GNU tar is safe only in an empty folder, because it would follow a symlink left by an earlier tar. Each tar is
therefore unpacked into a new folder, and its content is then renamed into place without following symlinks.
"""

from __future__ import annotations

import os
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from componentbase import failures
from deploy.backup import volumes
from deploy.backup.archive import BackupError
from deploy.inventory import hostfiles
from deploy.inventory.hostfiles import is_real_folder
from deploy.plan import folder


def into_host(tar: Path, base: Path, below: PurePosixPath | str = "", *, owners: bool = True) -> list[str]:
    """Unpack a tar into a host's folder, or its subfolder `below`. Returns the unsafe paths it skipped.

    Raises BackupError or OSError.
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
    """Yield the entries through which a later command could write outside the state folder, outermost first.

    The caller must remove each entry before it requests the next, or the search would follow it.
    """
    yield from [path for path in base.iterdir() if path.name not in hostfiles.PARTS]
    for pattern in sorted(hostfiles.FOLDERS, key=lambda each: each.count("/")):
        yield from filter(Path.is_symlink, _entries(base, pattern))
    for pattern in hostfiles.DAEMON_OWNED_PATHS:
        for path in _entries(base, pattern):
            # A pod's hostPath may have the name of a log.
            is_plain = is_real_folder(path) or stat.S_ISREG(path.lstat().st_mode)
            is_data = is_plain and pattern == hostfiles.LOGS
            if hostfiles.is_daemon_owned(PurePosixPath(path.relative_to(base))) and not is_data:
                yield path


def _entries(base: Path, pattern: str) -> list[Path]:
    """Return the entries that match a pattern. Unlike `glob`, include broken symlinks and follow none."""
    found = [base]
    for name in pattern.split("/"):
        found = [
            entry for each in filter(is_real_folder, found) for entry in each.iterdir() if entry.match(name)
        ]
    return found


def _merge(source: Path, target: Path) -> None:
    """Move the content of `source` into `target` recursively, and remove `source`."""
    for entry in list(source.iterdir()):
        if is_real_folder(entry) and is_real_folder(target / entry.name):
            _merge(entry, target / entry.name)
        else:
            entry.rename(target / entry.name)  # fails if only one of the two is a folder
    source.rmdir()


def _has_users() -> bool:
    """Return True if more than one user ID is mapped, which a rootless cluster may not have."""
    return sum(int(line.split()[2]) for line in Path("/proc/self/uid_map").read_text().splitlines()) > 1


def run(script: str, given: Path = Path(os.devnull)) -> None:
    """Run a shell command with a file as its input. Raises BackupError or OSError."""
    with given.open("rb") as stdin:
        done = subprocess.run(["sh", "-c", script], stdin=stdin, capture_output=True, check=False)
    if done.returncode != 0:
        said = done.stderr.decode(errors="replace").strip().splitlines() or [f"exit code {done.returncode}"]
        raise BackupError(f"files cannot be restored: {next(filter(failures.is_disk_full, said), said[0])}")
