"""Manages the add-on manifest folders on the controllers, including controllers that are down.

The elected add-on manager reads only its own host's folder, so every change is written to all of them.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from apimachinery import strictpath
from controllers.addons import folder as files
from deploy import addons
from deploy.access.control import Control, HostDown
from deploy.addons.table import ADDONS as OWN
from deploy.addons.table import AddOn
from deploy.hosts.files import write_files
from deploy.plan.state import State
from deploy.plan.units import ADDONS
from deploy.topology import Topology

PRIVATE = 0o600  # a manifest may hold Secrets
REMOVED = b"""\
# This add-on of the cluster was removed with `hardway addons remove`.
# `hardway addons add` with its name and `hardway up` bring it back.
"""
SEPARATOR = b"\n---\n"
Identities = frozenset[tuple[str, ...]]
"""The identities of the objects in the user's add-ons."""
LEFT_OUT = b"# The field `addons` of the topology leaves this add-on out.\n"


def changes_folder(state: State) -> Path:
    """Return the folder that stores the user's add-on changes for a cluster on machines."""
    return state.root / "addons"


def changes(state: State) -> dict[str, bytes]:
    """Return the contents of the files in `changes_folder`, keyed by relative path."""
    folder = changes_folder(state)
    return {
        str(path.relative_to(folder)): path.read_bytes()
        for path in strictpath.glob(folder, "**/*")
        if strictpath.is_file(path)
    }


def source_record(name: str) -> str:
    """Return the name of the file that records where an add-on came from. The add-on manager ignores it."""
    return f".{Path(name).name}.source"


def content(
    addon: AddOn, topology: Topology, values: Mapping[str, str], taken: Identities = frozenset()
) -> bytes:
    """Render the manifest of a built-in add-on, or a marker if the topology disables it.

    Objects in `taken` are omitted, because a user's add-on may have defined them before Hardway did.
    """
    if addon.field in topology.left_out:
        return LEFT_OUT
    documents = addons.render(addon.name, values).encode().split(SEPARATOR)
    return SEPARATOR.join(
        each for each in documents if not taken or taken.isdisjoint(map(files.identity, files.parse(each)))
    )


@dataclass(frozen=True)
class Folders:
    """The add-on manifest folders on all controllers of one cluster."""

    topology: Topology
    state: State

    def all(self) -> dict[str, Path]:
        """Return each controller's add-on folder by host name. A folder may not exist."""
        hosts = [host.name for host in self.topology.by_role("controller")]
        return {name: self._root(name) / ADDONS.lstrip("/") for name in hosts}

    def _root(self, host: str) -> Path:
        """Return the host's root directory: the live one if it is up, or else the one stored on disk."""
        if os.geteuid() != 0:  # the cluster's non-root user, who only reads
            return self.state.host(host)
        try:
            return Path(f"/proc/{Control(host, self.state.socket(host)).pid()}/root")
        except HostDown:
            return self.state.host(host)

    def write(self, file: str, content: bytes) -> None:
        """Write a file into every controller's add-on folder."""
        for folder in self.all().values():
            write_files(folder, {file: (content, PRIVATE)})

    def remove(self, file: str) -> None:
        """Remove a file from every controller's add-on folder."""
        for folder in self.all().values():
            (folder / file).unlink(missing_ok=True)

    def copies(self) -> dict[str, dict[str, Path]]:
        """Map each manifest's relative path to the controllers that have it and the paths of their copies."""
        found: dict[str, dict[str, Path]] = {}
        for host, folder in self.all().items():
            for path in files.files(folder) if strictpath.is_dir(folder) else ():
                found.setdefault(str(path.relative_to(folder)), {})[host] = path
        return dict(sorted(found.items()))

    def source(self, name: str) -> bytes:
        """Return the path of the file that an add-on was last added from, or b"" if it is unknown."""
        for folder in self.all().values():
            with contextlib.suppress(FileNotFoundError):
                return (folder / source_record(name)).read_bytes()
        return b""

    def spread(self) -> None:
        """Copy each manifest to the controllers that are missing it, for example because they are new."""
        folders = self.all()
        for file, holders in self.copies().items():
            content = next(iter(holders.values())).read_bytes()
            for host in folders.keys() - holders.keys():
                write_files(folders[host], {file: (content, PRIVATE)})

    def user_files(self) -> dict[str, bytes]:
        """Read the add-ons that the user has added, and the markers for built-in ones that were removed."""
        found = {name: next(iter(paths.values())).read_bytes() for name, paths in self.copies().items()}
        shipped = {path.name for path in addons.DIRECTORY.glob("*.yaml")}
        return {name: data for name, data in found.items() if data == REMOVED or name not in shipped}

    def taken(self) -> Identities:
        """Return the identities of the objects that the user's add-ons define."""
        own, found = {f"{name}.yaml" for name in OWN}, set[tuple[str, ...]]()
        for folder in (*self.all().values(), changes_folder(self.state)):
            for path in files.files(folder):
                if str(path.relative_to(folder)) not in own:
                    with contextlib.suppress(files.BadManifest, OSError):
                        found.update(map(files.identity, files.parse(path.read_bytes())))
        return frozenset(found)

    def removed(self) -> set[str]:
        """Return the names of the built-in add-ons that were removed with `hardway addons remove`."""
        found = set()
        for folder in (*self.all().values(), changes_folder(self.state)):
            for name in OWN:
                with contextlib.suppress(OSError):
                    if (folder / f"{name}.yaml").read_bytes() == REMOVED:
                        found.add(name)
        return found
