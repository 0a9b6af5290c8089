"""The `hardway` command: start a cluster, inspect it, run commands on its hosts, and end it."""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType

from deploy import ROOT, etcdtools, topology
from deploy.access import runtimes
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.control import Control, HostDown, Refused
from deploy.access.goals import Reporter
from deploy.access.readiness import not_isolated
from deploy.bringup import clusters, doctor, down, updates
from deploy.bringup.crashloop import CannotStart
from deploy.bringup.up import DEFAULT_TIMEOUT, Raise, UpError, default_timeout
from deploy.chaos import commands as chaos
from deploy.commands import backups, hostcommands
from deploy.commands.context import Command, Context
from deploy.faults.fault import FaultError
from deploy.hosts.network import NetworkError
from deploy.hosts.start import HostError
from deploy.images import load
from deploy.images.layout import LoadError
from deploy.images.standard import ImageError
from deploy.labs import command as labs
from deploy.machines import commands as machines
from deploy.machines import options
from deploy.machines.ssh import HostTrouble
from deploy.operate import addons, userconfig, why, workers
from deploy.operate.status import Looker
from deploy.operate.workers import DrainError
from deploy.outside import reach, router
from deploy.outside.reach import NotReachable
from deploy.plan import sizes
from deploy.plan.state import Busy, State
from deploy.system import packages, rootless
from deploy.system.rootless import RootlessError
from deploy.topology import TopologyError
from pki import layout
from pki.ca import PKIError, utc_now
from pki.layout import Inventory
from pki.status import render, rows

EXPECTED = (
    TopologyError,
    PKIError,
    UpError,
    CannotStart,
    ImageError,
    HostError,
    HostTrouble,
    NetworkError,
    HostDown,
    Refused,
    Busy,
    FaultError,
    RootlessError,
    NotReachable,
    DrainError,
    LoadError,
    Unreachable,
    APIError,
    OSError,
    ValueError,
)


def _up(context: Context) -> int:
    report = Reporter()
    if context.chosen.why:
        report.step(f"runtime: {context.chosen.name}, since {context.chosen.why}")
    if context.closed:
        report.step(f"no way out of the lab, since {context.closed}")
    timeout = context.arguments.timeout or default_timeout(context.topology)
    with context.state.lock():
        run = Raise(context.topology, context.state, report, timeout=timeout)
        missed = run.run()
    if run.topology.runtime == "embedded":
        for sentence, nodes in not_isolated(Api.from_kubeconfig(context.admin_kubeconfig)).items():
            print(f"NOT ISOLATED on {', '.join(nodes)}: {sentence}")
    registry = context.topology.local_registry_name
    if problem := reach.registry_problem(context.state, registry):
        report.step(f"warning: no local registry: {problem}")
    elif registry:
        report.step(f"local registry: {registry}")
    kubeconfig = context.admin_kubeconfig
    if missed:
        report.missed(missed)
        print(f"\n{len(missed)} goals were not reached in {timeout:.0f} s.")
        print("`hardway status` shows more.")
        return 1
    print(f"\nThe cluster stands after {report.elapsed:.1f} s. Use it:\n")
    for command in (
        f"export KUBECONFIG={kubeconfig}",
        "kubectl get nodes -o wide",
        "kubectl create deployment web --image=busybox:1.35 -- httpd -f -p 8080",
        "hardway exec controller-0 -- " + " ".join(etcdctl("member", "list")),
    ):
        print(f"    {command}")
    return 0


def etcdctl(*arguments: str) -> list[str]:
    """An etcdctl command line that works on a controller."""
    flags = ["--cacert=/etc/etcd/ca.pem", "--cert=/etc/etcd/peer.pem", "--key=/etc/etcd/peer-key.pem"]
    return ["etcdctl", *flags, *arguments]


def _down(context: Context) -> int:
    chaos.before_down(context.topology, context.state, context.arguments)
    with context.state.lock():
        ended = down.end(context.state, context.topology)
    for name in ended.leftovers:
        print(f"could not remove cgroup {name}", file=sys.stderr)
    print(f"ended {len(ended.hosts)} hosts" if ended.hosts else "the cluster was down already")
    return 1 if ended.leftovers else 0


def _clean(context: Context) -> int:
    down.refuse_foreign(context.state)
    code = _down(context)
    userconfig.forget(context.admin_kubeconfig, context.topology.name)
    with context.state.lock():
        try:
            print(down.clean(context.state))
        finally:
            context.state.forget()
    return code


def _status(context: Context) -> int:
    print(Looker(context.topology, context.state).report())
    return 0


def _open(context: Context) -> int:
    if context.arguments.service is None:
        from webui.app import page

        shown = None if context.arguments.url else reach.show
        return page(context.arguments.kubeconfig or context.admin_kubeconfig, context.arguments.port, shown)
    service = reach.parse_service(context.arguments.service)
    context.admin_kubeconfig.stat()  # without a cluster, no Service will ever open
    row = reach.find(context.state, service, lambda: _why_not_open(context, service))
    print(row["url"])
    if not context.arguments.url and row["url"].startswith("http"):
        reach.show(row["url"])
    return 0


def _why_not_open(context: Context, service: str) -> str:
    """The reason why a Service has no URL on this machine."""
    namespace, _, name = service.partition("/")
    api = Api.from_kubeconfig(context.admin_kubeconfig)
    try:
        kind = api.get(f"/api/v1/namespaces/{namespace}/services/{name}")["spec"].get("type")
    except (Unreachable, APIError) as error:
        return str(error)
    if kind in ("LoadBalancer", "NodePort"):
        return "it has no address yet; `hardway logs router gateway` may say why"
    patch = f'kubectl -n {namespace} patch service {name} -p \'{{"spec": {{"type": "LoadBalancer"}}}}\''
    return f"its type is {kind}, which is for pods. This opens it: {patch}"


def _why(context: Context) -> int:
    controllers = [
        Control(host.name, context.state.socket(host.name)) for host in context.topology.by_role("controller")
    ]
    print(why.ask(controllers, context.admin_kubeconfig, context.arguments.pod))
    return 0


def _doctor(context: Context) -> int:
    if context.arguments.host:
        raise ValueError("doctor --host: only for hosts with a `machine`; those here are simulated")
    host = context.topology.by_role("balancer")[0]
    up = Control(host.name, context.state.socket(host.name)).is_up()
    findings = list(doctor.examine(context.topology, context.state.root, cluster_up=up))
    findings += [doctor.outside(context.topology, context.closed), doctor.speed()]
    print(doctor.render(findings))
    return 1 if any(not finding.ok and finding.fatal for finding in findings) else 0


def _install_packages(context: Context) -> int:
    root = os.geteuid() == 0  # without root, there is no containerd
    absent = packages.missing(runtime="containerd" if root else "embedded", tests=context.arguments.tests)
    if not absent:
        print("every package is present")
    elif not root:
        print("not root; run: " + shlex.join(packages.install_command(absent)), file=sys.stderr)
        return 1 if packages.fatal(absent) else packages.install([])
    return packages.install(absent)


def _pki_status(context: Context) -> int:
    inventory = Inventory(context.state.root / "pki", context.topology.cluster_names())
    found, now = rows(inventory, utc_now()), utc_now()
    print(render(found, now))
    return 1 if any(row.problem for row in found) else 0


def _pki_generate(context: Context) -> int:
    context.state.make()
    inventory = layout.generate(context.state.root, context.topology.cluster_names())
    print("\n".join(inventory.changed) or "nothing to do")
    return 0


def _kubeconfig(context: Context) -> int:
    if not context.arguments.merge:
        print(context.admin_kubeconfig)
        return 0
    if not context.admin_kubeconfig.exists():
        raise ValueError("kubeconfig: there is none before `hardway up`")
    file, name = userconfig.merge(context.admin_kubeconfig, context.topology.name)
    print(f"{file} has the context {name}: kubectl --context {name} get nodes")
    return 0


def _resized(context: Context, document: sizes.Document) -> Context:
    """Save the cluster's new topology and return a context with it."""
    path = clusters.write(context.state.root, document)
    settled, _ = runtimes.settled(topology.load(path), context.state)
    return replace(context, topology=router.settled(settled)[0])


def _worker_add(context: Context) -> int:
    document = clusters.changeable(context.arguments.topology, context.state.root)
    return _up(_resized(context, sizes.with_host(document, "worker", context.arguments.worker)))


def _worker_remove(context: Context) -> int:
    name, report = context.arguments.worker, Reporter()
    rest = sizes.without_worker(clusters.changeable(context.arguments.topology, context.state.root), name)
    with context.state.lock():
        api = Api.from_kubeconfig(context.admin_kubeconfig)
        workers.Drain(api, name, context.arguments.timeout, report.step).run()
        changed = _resized(context, rest)
        updates.of_hosts(changed.topology, context.state, changed.topology.hosts)
        workers.end(context.state, api, name)
    report.step(f"{name} has ended")
    return 0


def _load(context: Context) -> int:
    return load.run(context.topology, context.state, context.arguments)


def _only_machines(context: Context) -> int:
    raise ValueError(f"{context.arguments.verb}: only for hosts with a `machine`; those here are simulated")


def _smoke(context: Context) -> int:
    from deploy.operate.smoke.runner import smoke

    return smoke(context.state, context.topology, context.admin_kubeconfig, context.arguments)


def _lab(context: Context) -> int:
    if context.topology.has_static_pods:
        raise ValueError("lab: the labs start daemons by hand, so they need `controlPlane: units`")
    if context.topology.runtime == "embedded":
        raise ValueError("lab: the labs install containerd by hand, so they need root and its packages")
    return labs.run(context.topology, context.state, context.arguments.topology, context.arguments)


def _console(context: Context) -> int:
    from deploy.chaos.lab import Lab
    from deploy.console.command import console
    from deploy.console.labfaults import LabFaults
    from deploy.console.labhosts import LabHosts

    lab = Lab(context.topology, context.state, context.arguments.topology)
    watcher = LabHosts(context.topology, context.state)
    admin = context.admin_kubeconfig
    return console(context.topology, admin, watcher, LabFaults(lab), context.arguments.port)


def _trace(context: Context) -> int:
    from deploy.operate.trace import TraceError, proxy_modes, trace

    modes = proxy_modes(context.state, context.topology)
    try:
        return trace(context.admin_kubeconfig, context.topology, modes, *context.arguments.ends)
    except (TraceError, Unreachable, APIError) as error:
        print(f"hardway: trace: {error}", file=sys.stderr)
        return 1


def _simple(
    commands: argparse._SubParsersAction[argparse.ArgumentParser], table: Sequence[tuple[str, str, Command]]
) -> None:
    for name, help_, run in table:
        commands.add_parser(name, help=help_).set_defaults(run=run)


def parser(others: Mapping[str, str] = MappingProxyType({})) -> argparse.ArgumentParser:
    """The command line. Its help also lists `others`, commands that the caller runs itself."""
    main_parser = argparse.ArgumentParser(prog="hardway", description=__doc__)
    main_parser.add_argument(
        "--topology",
        type=Path,
        default=os.environ.get("HARDWAY_TOPOLOGY"),
        help="YAML file of the cluster (default: $HARDWAY_TOPOLOGY, or deploy/topologies/lab.yaml)",
    )
    main_parser.add_argument("--name", help="name of the cluster; several can run at the same time")
    main_parser.add_argument(
        "--state", type=Path, help="state directory (default: .state/<name>, or $HARDWAY_STATE)"
    )
    commands = main_parser.add_subparsers(required=True, metavar="command", dest="verb")
    up = commands.add_parser("up", help="start the cluster, or the parts of it that are down")
    up.add_argument("--timeout", type=float, help="seconds to wait for the cluster")
    up.add_argument("--name", default=argparse.SUPPRESS, help="the same as before the command")
    for role in ("controllers", "workers"):
        up.add_argument(f"--{role}", type=int, help=f"how many {role} (default: as it is, first 3)")
    up.set_defaults(run=_up)
    _worker_commands(commands)
    load.add_command(commands).set_defaults(run=_load)
    addons.add_command(commands).set_defaults(run=lambda c: addons.run(c.topology, c.state, c.arguments))
    kubeconfig = commands.add_parser("kubeconfig", help="print the path of the administrator's kubeconfig")
    kubeconfig.add_argument(
        "--merge", action="store_true", help="add a context to your own kubeconfig instead"
    )
    kubeconfig.set_defaults(run=_kubeconfig)
    _simple(
        commands,
        (
            ("down", "end the cluster and keep its state", _down),
            ("clean", "end the cluster and remove its state", _clean),
            ("status", "show store members, API servers, nodes, pods and units", _status),
        ),
    )
    examine = commands.add_parser("doctor", help="check this machine, and say what to do about problems")
    examine.add_argument("--host", help="for hosts with a `machine`: check only this one and its connections")
    examine.set_defaults(run=_doctor)
    install = commands.add_parser("install-packages", help="install missing system packages")
    install.add_argument("--tests", action="store_true", help="also those that only the tests need")
    install.set_defaults(run=_install_packages)
    smoke = commands.add_parser("smoke", help="test each daemon of the running cluster from outside")
    smoke.add_argument(
        "--client", choices=("kubectl", "curl"), default="", help="default: kubectl if installed"
    )
    smoke.set_defaults(run=_smoke)
    chaos.add_commands(commands).set_defaults(run=lambda c: chaos.run(c.topology, c.state, c.arguments))
    pki = commands.add_parser("pki", help="show or renew certificates").add_subparsers(
        required=True, metavar="command"
    )
    _simple(
        pki,
        (
            ("status", "show when each certificate expires", _pki_status),
            ("generate", "create missing certificates, and renew old ones", _pki_generate),
        ),
    )
    labs.add_command(commands).set_defaults(run=_lab)
    etcdtools.add_commands(commands).set_defaults(run=lambda context: etcdtools.run(context.arguments))
    backups.add_commands(commands)
    _looking_commands(commands)
    hostcommands.add_commands(commands)
    options.add_commands(commands, _only_machines)
    for name, help_ in others.items():
        commands.add_parser(name, help=help_)
    return main_parser


def _worker_commands(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    worker = commands.add_parser("worker", help="add or remove a worker while applications run")
    actions = worker.add_subparsers(required=True, metavar="command", dest="action")
    add = actions.add_parser("add", help="add a worker")
    add.add_argument("worker", nargs="?", default="", help="its name (default: the next number)")
    add.set_defaults(run=_worker_add)
    remove = actions.add_parser("remove", help="move a worker's pods to other nodes, and remove it")
    remove.add_argument("worker")
    remove.set_defaults(run=_worker_remove)
    for action in (add, remove):
        action.add_argument("--timeout", type=float, default=DEFAULT_TIMEOUT, help="seconds (%(default)s)")


def _looking_commands(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    console = commands.add_parser("console", help="open a web page that shows the cluster and injects faults")
    console.add_argument("--port", type=int, default=8443, help="port of 127.0.0.1; 0: any (%(default)s)")
    console.set_defaults(run=_console)
    trace = commands.add_parser("trace", help="show the path of a packet: trace FROM TO")
    trace.add_argument("ends", nargs=2, metavar="end", help="[pod/|svc/|host/][namespace/]name[:port]")
    trace.set_defaults(run=_trace)
    opening = commands.add_parser("open", help="open the cluster's objects or a Service in a browser")
    opening.add_argument("service", nargs="?", help="[svc/][namespace/]name (default: the cluster's objects)")
    opening.add_argument("--kubeconfig", type=Path, help="act as this user, not as the administrator")
    opening.add_argument(
        "--port", type=int, default=0, help="port of 127.0.0.1 for the objects (default: any)"
    )
    opening.add_argument("--url", action="store_true", help="only print the URL")
    opening.set_defaults(run=_open)
    explain = commands.add_parser("why", help="show why a pod is Pending: why [namespace/]pod")
    explain.add_argument("pod")
    explain.set_defaults(run=_why)


def state_for(chosen: Path | None, name: str) -> State:
    """The state directory: the flag, else $HARDWAY_STATE, else `.state/<name>` beside the source."""
    from_environment = os.environ.get("HARDWAY_STATE")
    beside = ROOT.parents[1] if ROOT.name == "rooms" else ROOT  # an installation, or a checkout
    root = chosen or (Path(from_environment) if from_environment else beside / ".state" / name)
    return State(name, root.absolute())


def _topology_file(arguments: argparse.Namespace, root: Path) -> Path:
    """The file that describes the cluster whose state is in `root`. Raises TopologyError, OSError."""
    given = None if arguments.topology is None else Path(arguments.topology)
    if arguments.run in (_up, backups.restore_lab):
        return clusters.settle_up(given, arguments.name, root, arguments.controllers, arguments.workers)
    return clusters.find(given, arguments.name, root)


# Commands of a user without root that run outside the lab's namespaces.
OUTSIDE = (_install_packages, _kubeconfig, _load, hostcommands.logs, _open)


def _words(argv: Sequence[str]) -> list[str]:
    """Remove the arrow of `trace a '->' b`, which argparse would take for an option."""
    words = list(argv)
    if "trace" in words and "exec" not in words[: words.index("trace")]:
        words = [word for word in words if word != "->"]
    return words


def _explained(error: Exception) -> str:
    """The text for an error. Commands that talk to the API first read its certificates, which `up` makes."""
    if isinstance(error, FileNotFoundError) and Path(str(error.filename)).parent.name == "pki":
        return "there is no cluster yet: `hardway up` makes it"
    return str(error)


def main(argv: Sequence[str] | None = None, others: Mapping[str, str] = MappingProxyType({})) -> int:
    """Run one command. Errors that a user can fix are printed in one line, without a traceback."""
    arguments = parser(others).parse_args(_words(sys.argv[1:] if argv is None else argv))
    os.environ["PATH"] = packages.search_path(os.environ.get("PATH", ""))
    try:
        root = state_for(arguments.state, arguments.name or topology.DEFAULT_NAME).root
        arguments.topology = _topology_file(arguments, root)
        loaded = topology.load(arguments.topology)
        state = state_for(arguments.state, loaded.name)
        if loaded.on_machines and arguments.verb not in machines.SAME:
            return machines.run(loaded, state, arguments)
        if rootless.wanted() and arguments.run not in OUTSIDE:
            return rootless.run(state.root, lambda: main(argv))
        settled, chosen = runtimes.settled(loaded, state)
        settled, closed = router.settled(settled)
        return int(arguments.run(Context(settled, state, arguments, chosen, closed)))
    except EXPECTED as error:
        print(f"hardway: {_explained(error)}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("hardway: interrupted; run the same command again to go on", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main())
