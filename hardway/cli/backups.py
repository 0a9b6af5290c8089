"""`hardway backup` saves a cluster to a file, and `hardway restore` recreates a cluster from that file."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from apimachinery import atomicfile
from deploy import topology
from deploy.access.goals import Reporter
from deploy.backup import archive, restore, save, topologies
from deploy.bringup import applied, clusters, down
from deploy.hostkinds import all_nodes
from deploy.hosts import started
from deploy.machines import backup as machines
from deploy.machines.up import Up
from deploy.plan import folder, sizes
from deploy.plan.folder import has_cluster
from deploy.system import invoker, statedir
from deploy.topology import DEFAULT_NAME, Topology
from hardway.chaos import commands as chaos
from hardway.cli import status
from hardway.cli.context import Context

OPTIONAL = (*save.PARTS, save.UNREADABLE)


def _parts(text: str) -> list[str]:
    parts = [part.strip() for part in text.split(",")]
    if unknown := [part for part in parts if part not in OPTIONAL]:
        raise argparse.ArgumentTypeError(f"{unknown[0]!r} is not one of {', '.join(OPTIONAL)}")
    return parts


def save_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="the backup file to write")
    parser.add_argument(
        "--without",
        type=_parts,
        action="extend",
        metavar="PARTS",
        help="parts to omit: volumes, images (loaded and pushed), or unreadable (objects that cannot be "
        "decrypted)",
    )


def restore_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="a file that `hardway backup` wrote")
    parser.add_argument(
        "--replace", action="store_true", help="stop and replace the existing cluster; its data is kept"
    )
    parser.add_argument(
        "--trust-topology",
        action="store_true",
        help="allow the backup's topology to use folders and programs on this machine",
    )
    for role in ("controllers", "workers"):
        parser.add_argument(f"--{role}", type=int, help=f"number of {role} (default: as in the backup)")


def run_backup(context: Context) -> int:
    file, without = context.arguments.file, set(context.arguments.without or ())
    cluster, state = context.topology, context.state
    # The node list is needed only to back up volumes, and fetching it may require an API request.
    nodes = cluster.nodes if archive.VOLUMES in without else all_nodes(cluster, state.kubeconfig)
    described = Path(context.arguments.topology)
    # A recovered topology omits most fields.
    is_complete = described.is_file() and described.name != folder.RECOVERED
    source = save.Source(cluster, state, context.access, nodes, described if is_complete else None)
    try:
        about = save.save(source, file, without, print)
    except archive.BackupError:
        for problem in status.inspector(context).expired():
            raise archive.BackupError(f"backup: {problem}. {problem.fix}") from None
        raise
    invoker.give_to_sudoer(file)
    parts = ", ".join(["objects", *(part for part in save.PARTS if part not in without), "files"])
    size = file.stat().st_size / 1e6
    but = ", except for those below" if about.lacks else ""
    print(f"{file} ({size:.0f} MB) contains the cluster's {parts} and keys{but}. Keep this file private.")
    if about.lacks:
        print("Not included:", *about.lacks, sep="\n  ")
    return 0


@contextlib.contextmanager
def _old_cluster_stopped(context: Context) -> Iterator[None]:
    old = applied.load(context.state.root) or context.topology
    chaos.before_down(old, context.state, context.arguments)
    down.stop(context.state, old)
    yield


class _TopologyChoice:
    """Chooses the topology for a restored local cluster: the user's if given, or else the backup's."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.notes: list[str] = []
        self._record_applied = context.recorder()
        self._own_file = b""  # the cluster's new topology.yaml, if it gets one
        self._exists = has_cluster(context.state.root)

    def choose(self, content: archive.Content) -> Topology:
        """Return the topology to restore this backup with. Raises BackupError, TopologyError or OSError."""
        arguments = self.context.arguments
        is_refused = self._exists and not arguments.replace
        document = None if arguments.gives_topology or is_refused else self._document(content)
        if document is None or (chosen := topology.parse(document)) == topology.opened(arguments.topology)[0]:
            return self.context.topology
        self._refuse_untrusted(chosen)
        file = self.context.state.root / clusters.KEPT
        if self._exists:
            self.notes.append(
                "The cluster now uses the backup's topology instead of its old one. The topology is "
                f"in {file}."
            )
        if named := applied.named_file(file.parent):
            self.notes.append(f"`up` no longer reads {named}, unless you pass it with --topology.")
        self._own_file = clusters.encoded(document)
        self._record_applied = partial(applied.Snapshot(file, self._own_file.decode()).record, file.parent)
        self.context, arguments.topology = replace(self.context, topology=chosen), file
        return chosen

    def _document(self, content: archive.Content) -> sizes.Document | None:
        arguments, old = self.context.arguments, self.context.topology
        document = clusters.read(content.topology) if content.topology else None
        if document and topology.parse(document).on_machines:
            machines = ", ".join(host.machine for host in topology.parse(document).hosts)
            self.notes.append(
                "The backup was restored as a local cluster. To restore to its machines, pass "
                f"--topology: {machines}."
            )
            document = None
        if self._exists:  # keep the name and address, which the user's kubeconfigs refer to
            address = {"outside": ":".join(map(str, old.outside))}
            return topologies.renamed(document, old.name) | address if document else None
        document = document or topologies.with_addresses(
            clusters.read(clusters.DEFAULT), content.about.network
        )
        named = topologies.renamed(document, arguments.name or self._free_name(topology.parse(document)))
        return sizes.sized(named, arguments.controllers, arguments.workers)

    def _free_name(self, saved: Topology) -> str:
        """Return a name for the restored cluster.

        This is the name in the backup, or the default name if the target is the default cluster's state
        directory or the original cluster is running at the same address.
        """
        taken = [started.api_address(cluster.run) for cluster in started.clusters()]
        is_default = self.context.state.root == statedir.state(DEFAULT_NAME).resolve()
        return DEFAULT_NAME if is_default or ":".join(map(str, saved.outside)) in taken else saved.name

    def _refuse_untrusted(self, chosen: Topology) -> None:
        """Raise BackupError if the backup's topology uses local paths or addresses that are not trusted.

        They are trusted if the current topology already uses them or the user passed `--trust-topology`.
        """
        known = set(topologies.machine_access(self.context.topology))
        lines = [f"  {line}" for line in topologies.machine_access(chosen) if line not in known]
        head = "The backup's topology refers to folders, programs or addresses on this machine:"
        if lines and not self.context.arguments.trust_topology:
            advice = "Nothing was restored. Add --trust-topology to use them, or pass your own --topology"
            raise archive.BackupError("\n".join([head, *lines, advice]))
        self.notes += [head, *lines] if lines else []

    def record(self, into: Path) -> None:
        """Write the files of the chosen topology into a folder. Raises OSError."""
        if self._own_file:
            atomicfile.write_if_changed(into / clusters.KEPT, self._own_file)
        self._record_applied(into)


def run_restore(context: Context) -> int:
    arguments, state = context.arguments, context.state
    if arguments.replace and has_cluster(state.root) and (arguments.controllers or arguments.workers):
        raise ValueError(
            "restore: --replace cannot be combined with --controllers or --workers. Use --name to "
            "create a second cluster of another size"
        )
    choice = _TopologyChoice(context)
    stop_old = partial(_old_cluster_stopped, context) if arguments.replace else None
    lines = restore.into_local_cluster(
        arguments.file,
        context.topology,
        state,
        stop_old=stop_old,
        choose=choice.choose,
        record=choice.record,
    )
    choice.record(state.root)
    print(*lines, *choice.notes, sep="\n")
    return 0


def restore_on_machines(context: Context) -> int:
    if context.arguments.replace:
        raise ValueError("restore: --replace is not supported for a cluster on machines")
    record = context.recorder()
    run = Up(context.topology, context.state, Reporter())
    lines = machines.restore_on_machines(run, context.arguments.file)
    record()
    print(*lines, sep="\n")
    return 0
