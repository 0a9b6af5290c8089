"""`hardway up` starts a cluster, and `hardway worker` adds or removes a worker node."""

from __future__ import annotations

import argparse
import contextlib
import os
import shlex
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from apimachinery.userfiles.nodes import Invalid, located
from componentbase import version
from deploy import ROOT, topology
from deploy.access import kubeconfig
from deploy.access.api import Api, Unreachable
from deploy.access.goals import Goal, Reporter
from deploy.access.readiness import not_isolated
from deploy.addons import leftout
from deploy.advice import hardway, selected
from deploy.bringup import (
    applied,
    clusters,
    diagnostics,
    down,
    drain,
    loadedimages,
    noproxy,
    passedon,
    pressure,
    recovery,
    settlement,
    updates,
)
from deploy.bringup.crashloop import CannotStart
from deploy.bringup.finding import render
from deploy.bringup.formerworkers import FormerWorkers
from deploy.bringup.plan import Plan
from deploy.bringup.removal import Removal
from deploy.bringup.start import UpError
from deploy.bringup.up import DEFAULT_TIMEOUT, BringUp, default_timeout
from deploy.gateway import urls
from deploy.hosts import files
from deploy.images import stored
from deploy.images.catchup import CatchUp
from deploy.inventory import objects
from deploy.inventory.folders import Inventory, former_workers
from deploy.machines import grace, roster
from deploy.machines.remote import Machine
from deploy.machines.ssh import Remote
from deploy.machines.up import Up, ask
from deploy.plan import folder, sizes
from deploy.system import browserlibs, packages, searchpath, terminal
from deploy.topology import reading
from deploy.topology.fields import IP_FAMILIES
from deploy.topology.origin import APPLIED
from hardway.chaos import commands as chaos
from hardway.cli import draining, images
from hardway.cli.context import Context, use_draft
from hardway.develop import schema
from hardway.labs import ownstate

READY_AGAIN = "each workload that was ready is ready again"
MEMBER_LIST = (
    "etcdctl --cacert=/etc/etcd/ca.pem --cert=/etc/etcd/peer.pem --key=/etc/etcd/peer-key.pem member list"
)


def up_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--timeout",
        type=float,
        help="seconds to wait for the cluster (default: as long as it makes progress)",
    )
    for role in ("controllers", "workers"):
        parser.add_argument(f"--{role}", type=int, help=f"number of {role} (default: unchanged; 3 if new)")
    parser.add_argument(
        "--tracing",
        action=argparse.BooleanOptionalAction,
        help="trace each write request of a user, for `story` and the console (default: unchanged; off "
        "if new)",
    )
    parser.add_argument(
        "--ip-family", choices=IP_FAMILIES, help="dual adds IPv6 (default: unchanged; ipv4 if new)"
    )
    parser.add_argument(
        "--kubernetes-version",
        type=_release,
        default=os.environ.get(version.VARIABLE) or None,
        metavar="VERSION",
        help=f"the version to report and emulate, from 1.{version.MINORS[0]} to 1.{version.MINORS[-1]} "
        f"(default: ${version.VARIABLE}, or unchanged; the newest if new). It cannot go back",
    )
    parser.add_argument("--verbose", action="store_true", help="print every step, even in a terminal")
    parser.add_argument(
        "--no-hints", action="store_true", help="do not list omitted components and example commands"
    )
    draining.options(parser, "for a worker that is no longer in the topology", evicts=False)


def _release(text: str) -> str:
    try:
        return version.release(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def up(context: Context) -> int:
    """Start a local cluster. If it was built in the labs, keep the reader's work so they can continue."""
    root = context.state.root
    if ownstate.is_half_built(root):
        _start_lab_hosts(context)
        print("\nThe lab hosts are up, with all your work intact. The cluster is not complete yet.")
        print(f"`{hardway('lab check 12')}` shows your next step.")
        return 0
    # The reader's service files cannot apply a different topology, so they are used only with the default.
    if ownstate.is_of_the_labs(root) and Path(context.arguments.topology) == clusters.DEFAULT:
        _start_lab_hosts(context)
    return _bring_up(context)


def _start_lab_hosts(context: Context) -> None:
    # Imported here, because each module delays `up`, and stays in the memory of the daemons that it forks.
    from hardway.labs import command as labs

    labs.start_hosts(context.topology, context.state)


def _are_ready_again(api: Api, expected: recovery.Expected, report: Reporter) -> bool:
    """Warn about each expected workload that is not ready, and return True if there is none."""
    from hardway.cli import workloads  # it imports all the rules of `why`

    return workloads.report(api, expected, report.step)


def check_passed_on(context: Context) -> None:
    """Raise TopologyError, with the file and the line, if our daemons do not know a field or a flag."""
    try:
        passedon.check(context.topology)
    except Invalid as error:
        path = Path(context.arguments.topology)
        root = reading.opened(path)[1] if path.exists() else None  # a draft may not be saved yet
        raise topology.TopologyError(located(error, path, root)) from None


def _bring_up(context: Context) -> int:
    report = Reporter(brief=terminal.is_interactive() and not context.arguments.verbose)
    if report.brief:
        print(f"Starting the cluster {context.topology.name}.")
    for note in (*context.notes, *files.overrides(context.state, context.topology)):
        report.step(note)
    timeout = context.arguments.timeout or default_timeout(context.topology)
    schema.refresh_checkout(ROOT)
    _provide_pages(report)
    plan, follows_progress = Plan(context.topology, context.state), not context.arguments.timeout
    bring_up = BringUp(plan, report, timeout, follows_progress, draining.chosen(context.arguments))
    with _with_advice(context):
        missed = bring_up.run(context.recorder())
    chaos.resume_watchdog(context.topology, context.state)
    if context.topology.runtime == "embedded":
        with contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api:
            problems = not_isolated(api)
        for sentence, nodes in problems.items():
            print(f"NOT ISOLATED on {', '.join(nodes)}: {sentence}")
    registry = context.topology.local_registry_name
    if problem := urls.registry_problem(context.state, registry):
        report.step(f"warning: no local registry: {problem}")
    elif registry:
        report.step(f"local registry: {registry}")
    if missed:
        report.missed(missed)
        print(
            f"\n{len(missed)} goals were not reached in {context.arguments.timeout or report.elapsed:.0f} s."
        )
        print(_advice(context))
        return 1
    _observe_restored(context, report, timeout)
    images.free_replaced(context, report.step, builds=bring_up.has_found_other_builds())
    _print_how_to_use(
        context,
        report,
        "kubectl create deployment hello --image=busybox:1.35 -- httpd -f -p 8080",
        f"{_this_command()} exec {context.topology.by_role('controller')[0].name} -- {MEMBER_LIST}",
        _curl(context),
    )
    return 0


def _provide_pages(report: Reporter) -> None:
    """Fetch the web pages' libraries if set-up was skipped, for the add-on's image and for use offline."""
    if problem := browserlibs.provide(report.step):
        report.step(f"warning: {problem}")


def _observe_restored(context: Context, report: Reporter, timeout: float) -> None:
    """After a restore, wait for the workloads that were ready in the backup, and report any that are not."""
    if (expected := recovery.after_restore(context.state)) is None:
        return
    report.step(f"waiting up to {timeout:g} s for the workloads of the backup")
    with contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api:
        expected.wait(api, timeout)
        if _are_ready_again(api, expected, report):
            report.step(READY_AGAIN)
    recovery.forget_restore(context.state)


def _this_command() -> str:
    """Return a `hardway` command prefix for this cluster that the user can paste into a shell.

    It uses the full path, because the command is not on the PATH in a source checkout.
    """
    script = Path(sys.executable).with_name("hardway")
    words = [str(script)] if script.exists() else [sys.executable, "-m", "hardway"]
    return shlex.join([*words, *selected().options])


def _curl(context: Context) -> str:
    pki = context.admin_kubeconfig.parent
    credentials = ["--cacert", pki / "ca.pem", "--cert", pki / "admin.pem", "--key", pki / "admin-key.pem"]
    return shlex.join(
        ["curl", *map(str, credentials), f"{context.topology.outside_server}/api/v1/namespaces"]
    )


def next_steps() -> str:
    return (
        f"Run `{hardway('status')}` to see what is running, `{hardway('up')}` to continue, "
        f"or `{hardway('down')}` to stop the cluster."
    )


def _advice(context: Context) -> str:
    """Return the likely causes of a failed `hardway up`, with advice on how to continue."""
    causes = render(
        [*diagnostics.found(context.topology, context.state), *pressure.found(context.state.cgroup)]
    )
    return f"{causes}\n{next_steps()}".strip()


@contextlib.contextmanager
def _with_advice(context: Context) -> Iterator[None]:
    """Add advice as a note to any exception that leaves the cluster partly running."""
    try:
        yield
    except Exception as error:
        if context.state.router_netns.exists():
            error.add_note(next_steps() if isinstance(error, (UpError, CannotStart)) else _advice(context))
        raise
    finally:
        terminal.clear()


def _missing_components(context: Context) -> Iterator[str]:
    """Yield a line for each omitted component that the user must install, with the settings it needs."""
    network = context.topology.network
    hints = {
        leftout.NETWORK: f"The pod CIDR is {network.pods}.",
        leftout.PROXY: f"Point the proxy to the API server at {context.topology.server}.",
        leftout.DNS: f"Its Service needs the address {network.cluster_dns}.",
    }
    with (
        contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api,
        contextlib.suppress(Unreachable),
    ):
        for part in leftout.find(context.topology, context.state, api):
            if not part.replaced:
                hint = hints.get(part.key, "")
                yield f"    No {part.title} (`{part.cause}`): {part.effect}. {hint}".rstrip()


def _print_how_to_use(context: Context, report: Reporter, *more: str) -> None:
    if not context.arguments.no_hints and (lines := list(_missing_components(context))):
        print("\nComponents that you need to install:\n", *lines, sep="\n")
    for advice in kubeconfig.advice(context.state):
        print(f"\n{advice}")
    for finding in noproxy.findings(context.topology, os.environ):
        if not finding.ok:
            print(f"\n{finding}. Run:\n\n    {finding.fix}")
    if context.arguments.no_hints:
        return
    print(f"\nThe cluster is ready after {report.elapsed:.1f} s. Use it:\n")
    if (kubectl := packages.which("kubectl")) and searchpath.is_ours(Path(kubectl)):
        print(f"    export PATH={shlex.quote(str(Path(kubectl).parent))}:$PATH")
    for command in (
        f"export KUBECONFIG={shlex.quote(str(context.state.exported_kubeconfig))}",
        "kubectl get nodes -o wide",
        *more,
    ):
        print(f"    {command}")


def up_on_machines(context: Context) -> int:
    report, timeout = Reporter(), context.arguments.timeout or default_timeout(context.topology)
    _provide_pages(report)
    missed = Up(context.topology, context.state, report, timeout=timeout).run(context.recorder())
    missed = missed or loadedimages.reach(list(_image_goals(context)), report, timeout)
    if missed:
        report.missed(missed)
        return 1
    _observe_restored(context, report, timeout)
    images.free_replaced(context, report.step)
    _print_how_to_use(context, report)
    return 0


def _image_goals(context: Context) -> Iterator[Goal]:
    """Yield, for each reachable worker machine, the goal of having all images from `hardway load`."""
    archives = context.state.images
    if stored.current(archives):
        for host in roster.workers(context.topology, context.admin_kubeconfig):
            if not roster.problem(host):
                yield loadedimages.imported(CatchUp(Machine(host), archives))


def worker_options(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(required=True, metavar="command", dest="action")
    add = actions.add_parser("add", help="add a worker")
    add.add_argument("worker", nargs="?", default="", help="the worker's name (default: the next number)")
    add.set_defaults(verbose=False, no_hints=False)
    remove = actions.add_parser(
        "remove", help="move a worker's pods and volumes to other nodes, and remove it"
    )
    remove.add_argument("worker", help="the worker's name, such as worker-2")
    remove.add_argument(
        "--dry-run", action="store_true", help="only print the plan, or the reasons to refuse"
    )
    draining.options(remove, "options for its pods")
    add.add_argument(
        "--timeout",
        type=draining.seconds,
        help="seconds to wait for the worker (default: as long as it makes progress)",
    )
    remove.add_argument(
        "--timeout",
        type=draining.seconds,
        default=DEFAULT_TIMEOUT,
        help="timeout for each step, in seconds (default: %(default)g)",
    )


def worker(context: Context) -> int:
    root, file = context.state.root, context.arguments.topology
    ownstate.refuse_other_topology(root)
    if file == root / APPLIED:  # change the original file, not the applied copy
        file = applied.named_file(root) or clusters.find(None, None, root)
    elif file == root / folder.RECOVERED:
        raise ValueError(
            "worker: the cluster's topology file is missing or invalid; fix it, or pass it with --topology"
        )
    document = clusters.changeable(file, root)
    name, report = context.arguments.worker, Reporter()
    if context.arguments.action == "add":
        draft = clusters.Draft(root, document, sizes.with_host(document, "worker", name))
        grown = settlement.settle(use_draft(context.arguments, draft), context.state).topology
        context = replace(context, topology=grown)
        check_passed_on(context)
        return up(context)
    # A former worker is already gone from the file, after a manual edit or an interrupted command.
    if name not in former_workers(topology.load(file), context.state):
        document = sizes.without_worker(document, name)
    topology.parse(document)  # if a host port or a share names the worker, refuse before the drain
    api = Api.from_kubeconfig(context.admin_kubeconfig)
    control = Plan(context.topology, context.state).control
    running = [host for host in context.topology.hosts if host.name == name and control(host).is_up()]
    removal = _planned(context, api, name, report, is_up=bool(running))
    if context.arguments.dry_run:
        return 0
    with _drained(context, api, removal, report, is_up=bool(running)):
        # Only DaemonSet pods are left.
        down.stop_pods(context.state, context.topology, running, None, report.step)
        drain.stop_host(context.state, name)
        changed = _resized(context, document)
        applied.remove_host(root, name)
        updates.update_hosts(changed.topology, context.state, changed.topology.hosts)
        context.state.host(name).mkdir(exist_ok=True)  # a worker that never started may still have a Node
        FormerWorkers(changed.topology, context.state, report.step).after_the_start(api)
    report.step(f"{name} has stopped")
    return 0


def _planned(context: Context, api: Api, name: str, report: Reporter, *, is_up: bool) -> Removal:
    """Plan a worker's removal and print the plan. Raises DrainError if it must not be carried out."""
    former = FormerWorkers(context.topology, context.state, report.step)
    removal = Removal(former, api, name, context.arguments.timeout, draining.chosen(context.arguments))
    if lines := list(removal.describe()):
        print(f"The plan for {name}:", *lines, sep="\n  ", flush=True)
    removal.check(is_up=is_up)
    return removal


@contextlib.contextmanager
def _drained(
    context: Context, api: Api, removal: Removal, report: Reporter, *, is_up: bool
) -> Iterator[None]:
    """Drain a worker. After the block, wait for the workloads to recover."""
    try:
        if is_up:
            removal.run()
    except drain.DrainError:
        _are_ready_again(api, removal.before, report)
        raise
    yield
    removal.planned.wait(api, context.arguments.timeout)
    if _are_ready_again(api, removal.before, report):
        report.step(READY_AGAIN)


def _resized(context: Context, document: sizes.Document) -> Context:
    """Save the cluster's new topology and return a context with it."""
    path = context.arguments.topology = clusters.write(context.state.root, document)
    return replace(context, topology=settlement.settle(topology.load(path), context.state).topology)


def worker_on_machines(context: Context) -> int:
    """Drain a worker on a remote machine, and remove it from the cluster."""
    if context.arguments.action != "remove":
        raise ValueError(f"worker add: add the machine to the topology, and run `{hardway('up')}`")
    name, api, report = context.arguments.worker, Api.from_kubeconfig(context.admin_kubeconfig), Reporter()
    listed = any(host.name == name for host in context.topology.hosts)
    host = context.topology.host(name) if listed else roster.joined(context.topology, api, name)
    if host.role != "worker":
        raise ValueError(f"{host.name} is not a worker")
    # Check that it is reachable, because a kubelet left behind would register again.
    Remote(host).run("true")
    removal = _planned(context, api, host.name, report, is_up=True)
    if context.arguments.dry_run:
        return 0
    with _drained(context, api, removal, report, is_up=True):
        found = objects.from_api(api)
        grace.stop_pods(context.state, context.topology, [host], None, report.step)  # those of DaemonSets
        ask(host, "remove")
        drain.forget(api, host.name)
        applied.remove_host(context.state.root, host.name)
    for volume in Inventory.of(context.topology, context.state, found).volumes:
        if volume.path and volume.host == host.name:
            report.step(f"warning: {volume.title}: its data stays in {volume.path} on {host.name}")
    file = applied.named_file(context.state.root) or context.arguments.topology
    report.step(f"{host.name} has stopped" + (f"; remove it from {file} too" if listed else ""))
    return 0
