"""Records the topology that was last applied to a cluster, which may differ from its topology file.

`up` copies the file into the state folder after validating it. The other commands read that copy, so editing
the file has no effect until the next `up`.

If there is no copy, `recover` reconstructs enough of the topology to inspect the cluster and to stop it.
"""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from pathlib import Path

from apimachinery import atomicfile, yamldoc
from apimachinery.userfiles.nodes import content_of
from apimachinery.userfiles.text import decoded
from deploy import TOPOLOGY_HEADER, migration, topology
from deploy.bringup import clusters
from deploy.hosts import started
from deploy.plan import folder, sizes
from deploy.plan.state import State
from deploy.topology import origin
from deploy.topology.origin import APPLIED, Origin
from pki import kubeconfig, layout
from pki.errors import PKIError

RECOVERED_HEAD = TOPOLOGY_HEADER + b" from the cluster's certificates. Other fields are not known.\n"


@dataclass(frozen=True)
class Snapshot:
    """The text of a topology file at the start of a command, which later edits do not affect."""

    file: Path
    text: str | None  # None for a pipe, which can be read only once

    @classmethod
    def of(cls, file: Path) -> Snapshot:
        return cls(file.absolute(), decoded(content_of(file)) if file.is_file() else None)

    def record(self, root: Path, into: Path | None = None) -> None:
        """Record this snapshot as the applied topology of the cluster in `root`. Raises OSError.

        If `into` is given, the file is written to that staging folder, and is moved to `root` later.
        """
        if self.text is None:
            forget(into or root)
        elif self.file != root / APPLIED:
            is_named = self.file not in (clusters.DEFAULT, root / clusters.KEPT)
            _write(root, self.text, Origin(self.file, is_named), into)
        ((into or root) / folder.RECOVERED).unlink(missing_ok=True)


def _write(root: Path, text: str, source: Origin, into: Path | None = None) -> None:
    content = text.removesuffix("\n") + source.line(root)
    atomicfile.write_for_owner((into or root) / APPLIED, content.encode(), atomicfile.PUBLIC)


def forget(root: Path) -> None:
    """Delete the applied topology, so that commands read the cluster's topology file again."""
    (root / APPLIED).unlink(missing_ok=True)


def remove_host(root: Path, name: str) -> None:
    """Record that a host has left the cluster. Raises TopologyError or OSError."""
    if load(root) is not None:
        document = clusters.read(root / APPLIED)
        document["hosts"] = [host for host in document["hosts"] if host["name"] != name]
        _write(root, yamldoc.text(document), origin.read(root / APPLIED))


def load(root: Path) -> topology.Topology | None:
    """Return the applied topology, or None if it is missing or damaged, so `down` and `up` still work."""
    try:
        return topology.load(root / APPLIED)
    except OSError, ValueError:
        return None


def named_file(root: Path) -> Path | None:
    """Return the user's topology file that the cluster was created from, if any. It may no longer exist."""
    try:
        source = origin.read(root / APPLIED)
    except OSError, ValueError:
        return None
    return source.file if source.is_named else None


def certified_name(root: Path) -> str | None:
    """Return the cluster name recorded in the cluster's kubeconfig, which every release writes, or None."""
    try:
        name = kubeconfig.read_all(root / "pki" / layout.INSIDE_KUBECONFIG).get("current-context")
    except OSError:
        return None
    return name if isinstance(name, str) else None


def name_of(root: Path) -> str:
    """Return the name of the cluster in a state folder, falling back to the folder's own name."""
    for file in (APPLIED, clusters.KEPT):
        with contextlib.suppress(OSError, ValueError):
            return topology.load(root / file).name
    return certified_name(root) or root.name


def recover(root: Path) -> sizes.Document | None:
    """Reconstruct a local cluster's topology from its state folder. Returns None if too much is missing."""
    name = certified_name(root)
    try:
        if name is None or not folder.is_state(root) or folder.examine(root).machines:
            return None
        hosts = sorted(path.name for path in root.glob("hosts/*") if path.name != topology.ROUTER)
        running_at = started.api_address(State(name, root).run)
        document = migration.recovered_topology(root / "pki", name, hosts, running_at)
        topology.parse(document)
    except OSError, ValueError, LookupError, PKIError:
        return None
    return document


def write_recovered(root: Path, document: sizes.Document) -> Path:
    """Save a recovered topology, because commands pass the file to other processes. Raises OSError."""
    content = RECOVERED_HEAD + yamldoc.text(document).encode()
    atomicfile.write_for_owner(root / folder.RECOVERED, content, atomicfile.PUBLIC)
    return root / folder.RECOVERED
