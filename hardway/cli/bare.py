"""`hardway bare`: runs four empty hosts for following public installation guides (docs/bare.md)."""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from apimachinery.columns import table
from componentbase.version import NEWEST
from deploy import advice
from deploy.access import kubeconfig
from deploy.access.goals import Reporter
from deploy.advice import hardway
from deploy.bare import addons, cluster, grace, installed, layout, loaded, up
from deploy.bare.access import BareHost
from deploy.bringup import down, privileges
from deploy.bringup.selection import Selection
from deploy.bringup.start import UpError
from deploy.hosts import started
from deploy.plan.state import State
from deploy.system import invoker, statedir
from deploy.topology.fields import HOST_NAME, NAME
from hardway.barecheck import chapters, collect
from hardway.cli import hosts
from hardway.cli.context import Context
from hardway.cli.down import check_removable, remove_state
from hardway.cli.down import options as stop_options
from hardway.drills.records import Records

NAMES = [host.name for host in layout.HOSTS]


def _up_options(parser: argparse.ArgumentParser) -> None:
    for option, shown, help_ in (
        ("--programs", "FOLDER", "provide the programs in this folder instead of Hardway's"),
        ("--copy", "PATH", "copy this folder or file into /root of the jumpbox"),
    ):
        parser.add_argument(option, type=Path, action="append", default=[], metavar=shown, help=help_)
    parser.add_argument("--no-shell", action="store_true", help="do not open a shell on the jumpbox")
    parser.add_argument("--kubeadm", action="store_true", help="also build a cluster with kubeadm")
    _cluster_options(parser)


def _cluster_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--kubernetes-version",
        metavar="VERSION",
        help=f"version of the kubeadm cluster, or of the hosts (default: unchanged; {NEWEST} if new)",
    )
    parser.add_argument(
        "--control-planes",
        type=int,
        choices=range(1, len(layout.NODES) + 1),
        help="number of control plane nodes (default: unchanged; 1 if new)",
    )


def _wanted_cluster(state: State, arguments: argparse.Namespace) -> cluster.Cluster:
    """Return the desired kubeadm cluster settings. An omitted option keeps its previous value."""
    last = cluster.recorded(state) or cluster.Cluster()
    return replace(
        last,
        version=cluster.parse_version(arguments.kubernetes_version or last.version),
        control_planes=arguments.control_planes or last.control_planes,
    )


def _make_ready(state: State, wanted: cluster.Cluster) -> None:
    report = Reporter()
    builder = cluster.Builder(state, wanted, report.step)
    if not wanted.is_built:
        builder.build()
    try:
        builder.wait(cluster.WAIT_AFTER_BOOT if wanted.is_built else cluster.WAIT_AFTER_BUILD)
    except UpError as error:
        if not wanted.is_built:
            raise
        # A drill or the user may have broken it, and the user needs the shell to repair it.
        report.step(f"warning: {error}")
    else:
        report.step("the cluster is ready, and kubectl works on the jumpbox")
        report.step(
            f"{layout.DOWNLOADS}/kubeadm has add-ons for `kubectl apply`: {', '.join(addons.manifests())}"
        )


def _finish(state: State) -> None:
    """Copy the loaded images to the nodes, and export the cluster's kubeconfig for the local user."""
    loaded.catch_up(state, print)
    if warning := installed.export_kubeconfig(state):
        print(f"warning: {warning}")
    privileges.share(state, starts=True)
    if state.kubeconfig.exists():
        print(f"For kubectl on this machine: export KUBECONFIG={shlex.quote(str(state.exported_kubeconfig))}")
    for line in kubeconfig.advice(state):
        print(line)


def _up(state: State, arguments: argparse.Namespace) -> int:
    if not arguments.kubeadm and arguments.control_planes:
        raise ValueError("--control-planes needs --kubeadm")
    wanted = _wanted_cluster(state, arguments)
    if wanted.is_built and wanted != cluster.recorded(state):
        raise ValueError(
            "the hosts already have a cluster with other settings; upgrade it as docs/kubeadm.md shows, or "
            f"pass these options to `{hardway('bare reset')}`, which erases and rebuilds it"
        )
    copies = [path.resolve() for path in arguments.copy]
    for path in copies:
        if not path.exists():
            raise ValueError(f"--copy: {path} does not exist")
        if state.root.is_relative_to(path):
            raise ValueError(f"--copy: {path} contains the hosts' own state folder")
    jumpbox = BareHost(state, layout.JUMPBOX.name)
    invoker.make_folders(state.root.parent)
    were_up = all(BareHost(state, node.name).is_up() for node in layout.NODES)
    release = wanted.version if arguments.kubernetes_version and not arguments.kubeadm else ""
    up.run(state, arguments.programs, print, needs_kubeadm=arguments.kubeadm, release=release)
    for path in copies:
        up.copy_in(jumpbox, path)
    if arguments.kubeadm and not (wanted.is_built and were_up):
        _make_ready(state, wanted)
    _finish(state)
    print(table(("HOST", "ADDRESS"), [(host.name, host.address) for host in layout.HOSTS]))
    return 0


def _log_in(state: State, arguments: argparse.Namespace) -> int:
    if arguments.no_shell or not (sys.stdin.isatty() and sys.stdout.isatty()):
        return 0
    print(f"The hosts keep running after `exit`. Run `{hardway('bare shell')}` to log in again.")
    return BareHost(state, layout.JUMPBOX.name).shell()


def _reset(state: State, arguments: argparse.Namespace) -> int:
    if cluster.recorded(state) is None:
        raise ValueError(
            f"reset: only works on a cluster that was built by `{hardway('bare up --kubeadm')}`. Nothing "
            "was changed"
        )
    wanted = _wanted_cluster(state, arguments)

    def erase() -> None:
        grace.stop_pods(state, None, partial(print, flush=True))
        cluster.erase_nodes(state, wanted)
        if (drills := Records(state)).current():
            drills.end()

    up.run(state, (), print, needs_kubeadm=True, before_boot=erase)
    _make_ready(state, replace(wanted, is_built=False))
    _finish(state)
    return 0


def _shell_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", nargs="?", choices=NAMES, default=layout.JUMPBOX.name)


def _shell(state: State, arguments: argparse.Namespace) -> int:
    return BareHost(state, arguments.host).shell()


def _exec_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", choices=NAMES)
    parser.add_argument("command", nargs=argparse.REMAINDER)


def _exec(state: State, arguments: argparse.Namespace) -> int:
    return BareHost(state, arguments.host).execute(hosts.command_in(arguments))


def _check_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "chapter",
        nargs="?",
        type=int,
        choices=chapters.CHAPTERS,
        default=chapters.LAST,
        metavar="CHAPTER",
        help="the last chapter to check (default: all)",
    )


def _check(state: State, arguments: argparse.Namespace) -> int:
    progress = chapters.judge(collect.collect(state), arguments.chapter)
    print(chapters.report(progress))
    return 1 if progress.problem else 0


def _down(state: State, arguments: argparse.Namespace) -> int:
    grace.stop_pods(state, arguments.grace_period, partial(print, flush=True))
    stopped = down.stop(state, installed.topology_of(state))
    for name in stopped.leftovers:
        print(f"could not remove cgroup {name}", file=sys.stderr)
    print("stopped the bare hosts" if stopped.hosts else "the bare hosts were already down")
    return 1 if stopped.leftovers else 0


def _clean(state: State, arguments: argparse.Namespace) -> int:
    context = Context(installed.topology_of(state), state, arguments)
    check_removable(context)
    code = _down(state, arguments)
    remove_state(context)
    return code


class Action(NamedTuple):
    """A subcommand of `hardway bare`, with its help text, handlers and options."""

    help: str
    change: Callable[[State, argparse.Namespace], int] | None = None  # runs with the hosts' lock
    options: Callable[[argparse.ArgumentParser], None] | None = None
    use: Callable[[State, argparse.Namespace], int] | None = None  # runs afterwards, without the lock


ACTIONS: Mapping[str, Action] = {
    "up": Action("start the hosts, and open a shell on the jumpbox", _up, _up_options, _log_in),
    "shell": Action("open a shell on the jumpbox, or on another host", options=_shell_options, use=_shell),
    "exec": Action("run a command on a host: exec HOST -- COMMAND", options=_exec_options, use=_exec),
    "check": Action(
        "show which chapters of the tutorial are complete, and the first mistake",
        options=_check_options,
        use=_check,
    ),
    "reset": Action("erase the three nodes, and rebuild the --kubeadm cluster", _reset, _cluster_options),
    "down": Action("stop the hosts and keep their files", _down, stop_options),
    "clean": Action("stop the hosts and remove their files", _clean, stop_options),
}


def options(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(dest="action", required=True, metavar="ACTION")
    for name, action in ACTIONS.items():
        each = actions.add_parser(name, help=action.help, description=action.help)
        if action.options:
            action.options(each)
        unset = argparse.SUPPRESS  # these options may also come before the subcommand
        each.add_argument("--name", default=unset, help=f"name of this set of hosts ({layout.DEFAULT_NAME})")
        each.add_argument(
            "--state", default=unset, type=Path, metavar="FOLDER", help="state directory of the hosts"
        )


def run(arguments: argparse.Namespace) -> int:
    name = arguments.name or layout.DEFAULT_NAME
    if not HOST_NAME.fullmatch(name):
        raise ValueError(f"--name: {name!r} must be {NAME.title}")
    if str(arguments.topology or "") != os.environ.get("HARDWAY_TOPOLOGY", ""):
        raise ValueError(f"--topology: bare hosts are always {', '.join(NAMES)}")
    if os.geteuid() != 0:
        privileges.ask_sudo("bare hosts need root, for the cgroups and mounts of systemd and containerd")
    state = State(name, (arguments.state or statedir.state(name)).absolute())
    advice.select(Selection(name, arguments.state, None).for_advice(state.root, is_bare=True))
    layout.refuse_foreign(state)
    action, code = ACTIONS[arguments.action], 0
    if arguments.action not in ("down", "clean"):
        started.refuse_other_version(state)
    if action.change is not None:
        with state.lock():
            code = action.change(state, arguments)
    return code if code or action.use is None else action.use(state, arguments)
