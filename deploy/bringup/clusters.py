"""Finds the topology file that `up` applies: the file given by the user, or the state directory's own.

A cluster that was created with a size or a name keeps its topology in `<state>/topology.yaml`. The user may
edit it there.
"""

from __future__ import annotations

import contextlib
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery import atomicfile, strictpath, yamldoc
from apimachinery.userfiles.nodes import Node
from deploy import TOPOLOGY_HEADER, topology
from deploy.advice import Cluster, hardway
from deploy.plan import folder, sizes
from deploy.system import kernel
from deploy.topology import TopologyError, reading
from deploy.topology.origin import APPLIED

DEFAULT = reading.DEFAULT
KEPT = "topology.yaml"
HEAD = TOPOLOGY_HEADER + b" in format 2. `hardway up` applies your changes.\n"
TEXT_FIELDS = ("flags", "labels", "kubernetesVersion")


class NoCluster(TopologyError):
    """No cluster has the selected name."""


def read(path: Path) -> sizes.Document:
    """Read and check a topology file. Raises TopologyError or OSError."""
    loaded, root = topology.opened(path)
    document: sizes.Document = _plain(root)
    # `sizes` needs these values, however the file spells them.
    document["name"] = loaded.name
    document["network"] = {**(document.get("network") or {}), "router": str(loaded.network.router)}
    if "hosts" not in document:  # these defaults hold only as long as the file lists no hosts
        document["hosts"] = [{} for _ in loaded.hosts]
        document["outside"] = ":".join(map(str, loaded.outside))
        document["network"]["loadBalancers"] = document["network"].get("loadBalancers") or "auto"
    for entry, host in zip(document["hosts"], loaded.hosts, strict=True):
        entry.update(name=host.name, role=host.written_role, address=host.address)
    return document


def _plain(node: Node, *, is_text: bool = False) -> Any:
    """Convert a YAML node to plain values. Numbers below TEXT_FIELDS stay as written, such as 1.30."""
    if isinstance(node.value, dict):
        return {key: _plain(each, is_text=is_text or key in TEXT_FIELDS) for key, each in node.value.items()}
    if isinstance(node.value, list):
        return [_plain(each, is_text=is_text) for each in node.value]
    return node.text if is_text and type(node.value) in (int, float) else node.value


def encoded(document: sizes.Document) -> bytes:
    """Serialize a topology as the content of the state directory's topology.yaml."""
    return HEAD + yamldoc.text(document).encode()


def write(root: Path, document: sizes.Document) -> Path:
    """Save a topology in the state directory and return its path. Raises TopologyError or OSError."""
    topology.parse(document)
    folder.claim(root)
    path = root / KEPT
    atomicfile.write(path, encoded(document))
    return path


@dataclass(frozen=True)
class Draft:
    """A topology modified by command-line flags, which is not saved until the command has validated it.

    If it were saved earlier, every later `up` would fail in the same way, or apply a change that was
    rejected.
    """

    root: Path
    before: sizes.Document
    wanted: sizes.Document

    def load(self) -> topology.Topology:
        """Parse the draft as if it had been saved. Raises TopologyError."""
        found = topology.parse(self.wanted, self.root)
        return topology.closed_by(found, os.environ.get(topology.OUTSIDE_VARIABLE, ""))

    def save(self) -> Path:
        """Save the draft as the cluster's topology. The caller holds the cluster's lock.

        Raises TopologyError or OSError.
        """
        if read(find(None, None, self.root)) not in (self.before, self.wanted):
            raise TopologyError(f"{self.root / KEPT} was changed by another process; run the command again")
        return write(self.root, self.wanted)


def find(named: Path | None, name: str | None, root: Path) -> Path:
    """Return the topology file of an existing cluster, or the default topology. Raises TopologyError."""
    if named is not None:
        if name is not None:
            raise TopologyError(
                f"--name cannot be used, because the topology {named} sets the cluster's name"
            )
        return named
    if strictpath.exists(root / KEPT):
        refuse_foreign(read(root / KEPT)["name"], name, root)
        return root / KEPT
    if name not in (None, topology.DEFAULT_NAME):
        raise NoCluster(f"no cluster {name!r} here; run `{hardway('up')}` to create it")
    return DEFAULT


def settle_up(
    named: Path | None,
    name: str | None,
    root: Path,
    controllers: int | None,
    workers: int | None,
    tracing: bool | None = None,
    ip_family: str | None = None,
    kubernetes_version: str | None = None,
) -> Path | Draft:
    """Return the topology file for `up`, or a Draft if the command's flags change the topology.

    Nothing is written to disk. Raises TopologyError.
    """
    if named is not None:
        if controllers is not None or workers is not None:
            raise TopologyError(
                f"--controllers and --workers cannot be used, because the topology {named} sets the hosts"
            )
        if tracing is not None:
            raise TopologyError(f"--tracing: set the field `tracing` in the topology {named}")
        if ip_family is not None:
            raise TopologyError(f"--ip-family: set the field `network.ipFamily` in the topology {named}")
        if kubernetes_version and topology.load(named).kubernetes_version not in ("", kubernetes_version):
            raise TopologyError(
                f"--kubernetes-version: set the field `kubernetesVersion` in the topology {named}"
            )
        return find(named, name, root)
    kept = root / KEPT
    before = read(kept if strictpath.exists(kept) else DEFAULT)
    if strictpath.exists(root / "hosts"):
        folder.examine(root)  # a user's own folder may contain `hosts` without being a cluster
        refuse_foreign(before["name"], name, root)
    wanted = sizes.sized(sizes.named(before, name or before["name"]), controllers, workers)
    if tracing is not None:
        wanted["tracing"] = tracing
    if ip_family is not None:
        wanted = _with_ip_family(wanted, ip_family, root)
    if kubernetes_version and before.get("kubernetesVersion"):  # otherwise the state folder records it
        wanted["kubernetesVersion"] = kubernetes_version
    if wanted == before:
        return kept if strictpath.exists(kept) else DEFAULT
    if strictpath.exists(root / "hosts"):
        _check_host_changes(before, wanted)
    return Draft(root, before, wanted)


def _with_ip_family(document: sizes.Document, ip_family: str, root: Path) -> sizes.Document:
    present = topology.parse(document)
    with contextlib.suppress(OSError, ValueError):  # the file may specify settings that were never applied
        present = topology.load(root / APPLIED)
    if ip_family == "dual" and not kernel.has_ipv6():
        raise TopologyError(f"--ip-family: {kernel.NO_IPV6}")
    if ip_family != "dual" and present.network.ipv6 and strictpath.exists(root / "hosts"):
        raise TopologyError(
            "--ip-family: IPv6 cannot be disabled, because nodes and Services already have IPv6 addresses"
        )
    return {**document, "network": {**document["network"], "ipFamily": ip_family}}


def refuse_foreign(found: str, name: str | None, root: Path) -> None:
    """Raise TopologyError if the state directory belongs to a cluster other than the one in `--name`."""
    if name not in (None, found):
        raise TopologyError(f"--name: {root} contains the state of cluster {found!r}, not {name!r}")


def _check_host_changes(before: sizes.Document, wanted: sizes.Document) -> None:
    """Raise TopologyError if the new topology changes the etcd members or drops a host."""
    members = [
        [host["name"] for host in each["hosts"] if sizes.role_of(host) == "controller"]
        for each in (before, wanted)
    ]
    if members[0] != members[1]:
        raise TopologyError(
            f"--controllers: the cluster has {len(members[0])} etcd members. To change the number, run "
            f"`{hardway('backup FILE')}`, and "
            f"`{hardway('restore FILE --name NEW --controllers NUMBER', on=Cluster())}`"
        )
    gone = {host["name"] for host in before["hosts"]} - {host["name"] for host in wanted["hosts"]}
    if gone:
        raise TopologyError(
            f"--workers cannot remove workers; run `{hardway('worker remove', min(gone))}`, which drains it "
            f"first"
        )


def changeable(path: Path, root: Path) -> sizes.Document:
    """Read a topology so that a command can change its hosts. Raises TopologyError for a user's own file."""
    if path not in (DEFAULT, root / KEPT):
        raise TopologyError(
            f"{path} lists the cluster's hosts; edit that file, and run `{hardway('up')}`. Before you "
            f"delete a worker from the file, drain it and run `{hardway('down')}`"
        )
    return read(path)
