"""Finds the cluster that the options `--name`, `--state` and `--topology` select.

The options only choose a state folder. Everything else is read from that folder: the topology (`applied.py`),
the API address, and the credentials.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from apimachinery.userfiles.nodes import content_of
from apimachinery.userfiles.text import decoded
from deploy import advice, topology
from deploy.advice import hardway
from deploy.bringup import applied, clusters
from deploy.hosts import started
from deploy.plan import folder, sizes
from deploy.plan.state import State
from deploy.system import rootless, statedir
from deploy.topology import DEFAULT_NAME, Topology, TopologyError
from deploy.topology.origin import APPLIED
from pki import layout

NAME_LINE = re.compile(r"""^["']?name["']?\s*:\s*["']?([a-z0-9][a-z0-9.-]*)["']?\s*(#.*)?$""", re.MULTILINE)


@dataclass
class Selection:
    """Resolves a command's options to a state folder and topology. Methods raise TopologyError or OSError."""

    name: str | None
    state: Path | None
    file: Path | None
    warn: Callable[[str], None] = lambda sentence: None
    _loaded: Topology | None = None

    def load(self, file: Path) -> Topology:
        """Read a topology. The user's file is read only once, since it may be a pipe."""
        if file != self.file:
            return topology.load(file)
        self._loaded = self._loaded or topology.load(file)
        return self._loaded

    # -- the state folder ---------------------------------------------------------------------------------

    def folder(self, *, creates: bool = False, deletes: bool = False) -> Path:
        """Return the selected state folder.

        The lookup is stricter if the command creates or deletes a cluster.
        """
        if self.file is not None and self.name is not None:
            raise TopologyError(
                f"--name cannot be used, because the topology {self.file} sets the cluster's name"
            )
        if chosen := self.state or os.environ.get("HARDWAY_STATE"):
            return Path(chosen).absolute()
        if self.file is not None:
            return self._folder_of_file(self.file)
        usual = statedir.state(self.name or DEFAULT_NAME)
        # Many clusters have the default name. Never take over or delete another cluster with that name.
        if (
            self.name is None
            or os.path.lexists(usual)
            or (self.name == DEFAULT_NAME and (creates or deletes))
        ):
            return usual
        found = [root for root in _state_folders() if applied.name_of(root) == self.name]
        if not found and not creates:
            found = [each.root for each in started.clusters() if applied.name_of(each.root) == self.name]
            if found and deletes:  # it may belong to another checkout or user
                raise TopologyError(
                    f"cluster {self.name!r} is running from {found[0]}; to delete it, pass --state"
                )
        return _at_most_one(found, f"are called {self.name!r}") or usual

    def _folder_of_file(self, file: Path) -> Path:
        try:
            usual = statedir.state(self.load(file).name)
        except TopologyError, OSError:
            if name := _name_in(file):
                return statedir.state(name)
            if found := _at_most_one(_made_from(file), f"were created from {file}"):
                return found
            raise
        if not os.path.lexists(usual):
            for name in map(applied.name_of, _made_from(file)):
                self.warn(
                    f"{file} previously named the cluster {name}; use `--name {name}` to select that cluster"
                )
        return usual

    def for_advice(self, root: Path, *, is_bare: bool = False) -> advice.Cluster:
        """Return the options that select the state folder `root` in any terminal and from any directory.

        Environment variables become options, because the next command may run without them, as under sudo.
        """
        name, file = self.name or DEFAULT_NAME, self.file
        options = ["--name", name] if name != DEFAULT_NAME else []
        if file and file.is_file() and file.resolve().parent not in (root, clusters.DEFAULT.parent):
            name, options = _name_in(file) or name, ["--topology", str(file.absolute())]
        exported = os.environ.get("HARDWAY_STATE")
        if {statedir.state(name).resolve(), Path(exported or root).resolve()} != {root}:
            options += ["--state", str(root)]
        cluster = statedir.for_advice(State(name, root), options)
        return replace(cluster, made_by="bare") if is_bare else cluster

    # -- the topology -------------------------------------------------------------------------------------

    def wanted_file(self, root: Path) -> Path | None:
        """Return the user's topology file that the command should apply, or None if the cluster has none."""
        if self.file is not None:
            return self.file
        current, file = applied.load(root), applied.named_file(root)
        if current is None:
            self._refuse_lost_file(root)
            return None
        clusters.refuse_foreign(current.name, self.name, root)
        if file is None or (file.is_file() and topology.load(file).name == current.name):
            return file
        self.warn(
            f"{file} no longer describes cluster {current.name!r}, so the last applied topology is used"
        )
        return root / APPLIED

    def _refuse_lost_file(self, root: Path) -> None:
        """Raise TopologyError if the cluster's topology file is unknown, instead of using the default."""
        name = applied.certified_name(root)
        if name not in (None, DEFAULT_NAME) and not (root / clusters.KEPT).exists():
            raise TopologyError(
                f"cluster {name!r} in {root} was created from a topology file; pass that file with "
                f"--topology. After the next `{hardway('up')}`, the cluster remembers it"
            )

    def current(self, root: Path) -> tuple[Topology, Path]:
        """Return the cluster's current topology, and a file that contains it."""
        if found := applied.load(root):
            clusters.refuse_foreign(found.name, self.name, root)
            self._refuse_local_file(found, root)
            return found, root / APPLIED
        file = self._file_without_record(root)
        found = self.load(file)
        clusters.refuse_foreign(found.name, self.name, root)
        return found, file

    def _refuse_local_file(self, found: Topology, root: Path) -> None:
        """Raise TopologyError if `--topology` describes a local cluster, but this cluster is on machines."""
        if self.file is None or not found.on_machines:
            return
        try:
            is_local = not self.load(self.file).on_machines
        except TopologyError, OSError:
            return
        if is_local:
            raise TopologyError(
                f"{root} contains the keys of a cluster on machines, but {self.file} lists no machines"
            )

    def _file_without_record(self, root: Path) -> Path:
        """Find the topology file if no topology was recorded, as for a new cluster or an older release."""
        if self.file is not None or (root / clusters.KEPT).exists():
            file = self.file or root / clusters.KEPT
            try:
                self.load(file)
            except (TopologyError, OSError) as error:
                if (recovered := applied.recover(root)) is None:
                    raise
                self.warn(f"{error}; using the settings from the state folder instead")
                return applied.write_recovered(root, recovered)
            return file
        if (recovered := applied.recover(root)) and not _is_default(topology.parse(recovered)):
            if recovered["name"] != DEFAULT_NAME:  # the labs build their cluster without `up`
                self.warn("this cluster's settings are not known without --topology, until its next `up`")
            return applied.write_recovered(root, recovered)
        if self.name not in (None, DEFAULT_NAME) and folder.is_state(root):
            self._refuse_lost_file(root)
            if applied.name_of(root) == self.name:  # no keys yet, e.g. only `load` has run
                return applied.write_recovered(root, sizes.named(clusters.read(clusters.DEFAULT), self.name))
        return clusters.find(None, self.name, root)


def _state_folders() -> list[Path]:
    return [root for root in statedir.known() if folder.is_state(root)]


def _made_from(file: Path) -> list[Path]:
    sources = {root: applied.named_file(root) for root in _state_folders()}
    return [root for root, source in sources.items() if source and source.resolve() == file.resolve()]


def _at_most_one(roots: Sequence[Path], what: str) -> Path | None:
    if len(roots) > 1:
        raise TopologyError(f"several clusters {what}; pass --state {' or '.join(map(str, roots))}")
    return roots[0] if roots else None


def _name_in(file: Path) -> str | None:
    """Extract the cluster name from an invalid topology file, which may not even be YAML."""
    with contextlib.suppress(OSError):
        if file.is_file() and (found := NAME_LINE.search(decoded(content_of(file)))):
            return found[1]
    return None


def _is_default(found: Topology) -> bool:
    default = topology.load(clusters.DEFAULT)
    has_its_hosts = {host.name for host in found.hosts} == {host.name for host in default.hosts}
    return has_its_hosts and (found.name, found.outside) == (default.name, default.outside)


# -- the API -----------------------------------------------------------------------------------------------


def provide_kubeconfig(found: Topology, state: State) -> None:
    """Write the kubeconfig that commands use, which clusters of earlier releases and of the labs lack.

    Errors are ignored, so that `down` works on a full disk. A command that needs the file reports that it is
    missing.
    """
    pki = state.kubeconfig.parent
    with contextlib.suppress(OSError, folder.NotOurs):
        if not (pki / layout.INSIDE_KUBECONFIG).exists() or not folder.is_state(state.root):
            return
        if address := started.api_address(state.run):  # running hosts are authoritative
            layout.write_commands_kubeconfig(pki, found.name, f"https://{address}")
        elif not state.kubeconfig.exists() and _may_describe(found, state.root):
            layout.write_commands_kubeconfig(pki, found.name, found.outside_server)


def _may_describe(found: Topology, root: Path) -> bool:
    """Return False if `found` is just the default that replaces a lost topology, and has a wrong address."""
    is_the_same_kind = found.on_machines or not folder.examine(root).machines
    return is_the_same_kind and (not _is_default(found) or applied.certified_name(root) == found.name)


def refuse_taken_address(found: Topology, state: State) -> None:
    """Raise ConnectionError if another cluster is running at this cluster's API address.

    TLS cannot always tell them apart, because a cluster restored from a backup has the same CA.
    """
    if found.on_machines or state.router_netns.exists():
        return
    address = ":".join(map(str, found.outside))
    others = [each.root for each in started.clusters() if started.api_address(each.run) == address]
    for root in _state_folders():  # a rootless cluster has its own /run
        other = applied.load(root)
        if other and other.outside == found.outside and rootless.Handle(root).holder():
            others.append(root.resolve())
    if others and state.root not in others:
        raise ConnectionError(
            f"this cluster is down, and the cluster in {others[0]} is using its address {address}"
        )
