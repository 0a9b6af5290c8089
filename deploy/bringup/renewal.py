"""Installs renewed certificates on running hosts.

Daemons read their certificates only at startup, so `up` replaces the files on one host at a time and restarts
the units that use them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from deploy.access.control import Control
from deploy.hosts import staticpods
from deploy.hosts.edits import Edits
from deploy.hosts.files import write_unedited
from deploy.plan.units import Unit


def outdated(root: Path, files: Mapping[str, Path]) -> dict[str, tuple[bytes, int]]:
    """Return the PKI files that differ from a host's copies, as path -> (content, mode).

    Files that the host does not have are skipped, because in the labs the reader creates them.
    """
    found = {}
    for name, source in files.items():
        place, content = root / name.lstrip("/"), source.read_bytes()
        if place.exists() and place.read_bytes() != content:
            found[name] = (content, source.stat().st_mode & 0o777)
    return found


def users(root: Path, units: Iterable[Unit], files: Collection[str]) -> list[str]:
    """List the units that refer to one of the files, either in a flag or in a configuration file."""
    found = []
    for unit in units:
        words = [word.rpartition("=")[2] for word in unit.argv]
        configurations = [root / word.lstrip("/") for word in words if word.startswith("/etc/")]
        texts = [path.read_text(errors="replace") for path in configurations if path.is_file()]
        if any(name in words or any(name in text for text in texts) for name in files):
            found.append(unit.name)
    return found


def renew(
    control: Control,
    root: Path,
    units: Iterable[Unit],
    files: Mapping[str, Path],
    static: Iterable[Unit] = (),
) -> list[str]:
    """Replace a host's outdated certificates, and return the units that were restarted, static pods last.

    Raises HostDown, Refused or OSError.
    """
    edits = Edits(root, runs=True)
    fresh = edits.without_edited(outdated(root, files))
    write_unedited(edits, fresh)
    names = users(root, units, fresh)
    restart(control, names)
    pods = users(root, static, fresh)
    digest = hashlib.sha256(b"".join(content for content, _ in fresh.values()))
    staticpods.restart(root, pods, digest.hexdigest()[:16])
    return [*names, *pods]


def restart(control: Control, names: Iterable[str]) -> None:
    """Restart units, one after another. Raises HostDown or Refused."""
    for name in names:
        control.stop(name)
        control.call("start", unit=name)
