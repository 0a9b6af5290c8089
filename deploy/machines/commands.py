"""The commands of `hardway` for a cluster on machines. What is not here is refused by name."""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import json
import os
import shlex
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from componentbase.flags import parse_duration
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.goals import Goal, Reporter, pursue
from deploy.bringup import down
from deploy.bringup.up import DEFAULT_TIMEOUT, default_timeout
from deploy.images import kept
from deploy.images.load import Loader
from deploy.images.nodes import Catch
from deploy.machines import addonfolders, approval, backup, chaos, firewalls, opening, plan, tokens
from deploy.machines.packing import Packing
from deploy.machines.place import Machine
from deploy.machines.reboot import Reboot
from deploy.machines.ssh import HostTrouble, Remote, command_line
from deploy.machines.up import Up, ask, send_installer
from deploy.operate import addons, why, workers
from deploy.operate.backup import RESTORED, SAVED
from deploy.operate.status import Looker, table
from deploy.outside import reach
from deploy.plan.state import Busy, State
from deploy.topology import MACHINE, Host, Topology


@dataclass(frozen=True)
class Context:
    """The cluster and the arguments of one command."""

    topology: Topology
    state: State
    arguments: argparse.Namespace

    @property
    def admin(self) -> Path:
        """The administrator's kubeconfig."""
        return self.state.root / "pki" / "admin.kubeconfig"

    def host(self) -> Host:
        """The named host. Raises TopologyError."""
        return self.topology.host(self.arguments.host)

    def run(self, timeout: float = DEFAULT_TIMEOUT) -> Up:
        """A run of `up`, whose methods also serve other commands."""
        return Up(self.topology, self.state, Reporter(), timeout=timeout)

    @contextlib.contextmanager
    def lock(self) -> Iterator[None]:
        """Let only one command change the cluster. Raises Busy."""
        self.state.make()
        with (self.state.root / "lock").open("w") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise Busy(f"another command changes cluster {self.topology.name!r}") from None
            yield


def _up(context: Context) -> int:
    with context.lock():
        run = context.run(context.arguments.timeout or default_timeout(context.topology))
        missed = run.run() or pursue(
            _loaded(context), timeout=run.timeout, on_reached=lambda goal: run.report.step(goal.name)
        )
    if missed:
        run.report.missed(missed)
        return 1
    print(f"\nThe cluster stands after {run.report.elapsed:.1f} s. Use it:\n")
    print(f"    export KUBECONFIG={context.admin}\n    kubectl get nodes -o wide")
    return 0


def _loaded(context: Context) -> Iterator[Goal]:
    """The images of `hardway load`, for workers that lack them."""
    images = context.state.images
    if kept.current(images):
        for host in [host for host in _workers(context) if not _trouble(host)]:
            yield Goal(f"{host.name}: loaded images", Catch(Machine(host), images, lambda: True))


def _down(context: Context, word: str = "stop") -> int:
    with context.lock():
        hosts = context.topology.hosts
        for role in ("worker", "balancer", "controller"):
            context.run().each([host for host in hosts if host.role == role], lambda host: ask(host, word))
    print(f"ended {len(hosts)} hosts")
    return 0


def _clean(context: Context) -> int:
    _down(context, "remove")
    print(down.clean(context.state))
    return 0


def _status(context: Context) -> int:
    def look(host: Host) -> list[tuple[str, ...]]:
        try:
            units = json.loads(ask(host, "status"))
        except HostTrouble as error:
            return [(host.name, host.address, "-", "unknown", "", str(error))]
        return [
            (host.name, host.address, unit["name"], unit["SubState"], unit["NRestarts"], unit["lacking"])
            for unit in units
        ] or [(host.name, host.address, "-", "not installed", "", "")]

    rows = [row for part in context.run().each(context.topology.hosts, look) for row in part]
    print(table(("HOST", "ADDRESS", "UNIT", "STATE", "RESTARTS", "TROUBLE"), rows))
    if not context.admin.exists():
        return 0
    looker, api = Looker(context.topology, context.state), Api.from_kubeconfig(context.admin)
    try:
        print("\n" + table(("NODE", "STATE", "PODS' RANGE"), looker.nodes(api)))
        print("\n" + table(("NAMESPACE", "PODS", "COUNT"), looker.pods(api)))
    except (Unreachable, APIError) as error:
        print(f"\nAPI at {context.topology.outside_server}: {error}")
    return 0


def _replace(host: Host, command: str, *, terminal: bool = False) -> int:
    """Become `ssh`, so that input, output, signals and the exit code are those of the command."""
    words = command_line(host, command, terminal=terminal)
    os.execvp(words[0], words)


def _exec(context: Context) -> int:
    command: Sequence[str] = context.arguments.command
    command = command[1:] if command[:1] == ["--"] else command
    if not command:
        raise ValueError("exec: a command is needed after `--`")
    return _replace(context.host(), shlex.join(command))


def _shell(context: Context) -> int:
    return _replace(context.host(), "exec ${SHELL:-/bin/sh}", terminal=True)


def _unit(context: Context) -> str:
    """The named unit. Raises ValueError if its host has none of this name."""
    names = [unit.name for unit in plan.units(context.topology, context.host())]
    if context.arguments.unit not in names:
        raise ValueError(
            f"{context.host().name} has no unit {context.arguments.unit!r} (there are {', '.join(names)})"
        )
    return str(context.arguments.unit)


def _logs(context: Context) -> int:
    follow = "-F" if context.arguments.follow else ""
    return _replace(
        context.host(), f"tail -n {context.arguments.lines} {follow} /var/log/{_unit(context)}.log"
    )


def _systemctl(verb: str) -> Callable[[Context], int]:
    def run(context: Context) -> int:
        return _replace(context.host(), f"systemctl {verb} {_unit(context)}")

    return run


def _kill(context: Context) -> int:
    number = shlex.quote(context.arguments.signal)
    return _replace(context.host(), f"systemctl kill --kill-who=main --signal={number} {_unit(context)}")


def _doctor(context: Context) -> int:
    """Look at the machines, and at the connections that they need between them."""
    run, only = context.run(), context.arguments.host or ""
    if only:
        run.each([context.host()], run.look)
    else:
        run.examine()
    if closed := firewalls.closed(firewalls.needs(context.topology, only), run.each):
        print("\n".join(closed) + "\nA firewall may close these ports.")
        return 1
    print("nothing is wrong")
    return 0


def _worker(context: Context) -> int:
    """Move a worker's pods to other nodes, and free its machine."""
    if context.arguments.action != "remove":
        raise ValueError("worker add: list the machine in the topology, then `hardway up`")
    name, api, report = context.arguments.worker, Api.from_kubeconfig(context.admin), Reporter()
    listed = any(host.name == name for host in context.topology.hosts)
    host = context.topology.host(name) if listed else _joined(context.topology, api, name)
    if host.role != "worker":
        raise ValueError(f"{host.name} is no worker")
    with context.lock():
        Remote(host).run("true")  # a kubelet that goes on would register the node again
        workers.Drain(api, host.name, context.arguments.timeout, report.step).run()
        ask(host, "remove")
        workers.forget(api, host.name)
    report.step(
        f"{host.name} has ended" + (f"; remove it from {context.arguments.topology} too" if listed else "")
    )
    return 0


def _joined(topology: Topology, api: Api, name: str) -> Host:
    """The host of a worker that joined by itself. Its machine is reached as the other workers are."""
    found = approval.addresses(api.get("/api/v1/nodes")["items"]).get(name)
    if not found:
        raise ValueError(f"no host and no node is called {name!r}")
    address = min(found)
    way = MACHINE.fullmatch(next(host.machine for host in topology.hosts))
    user = f"{way[1]}@" if way is not None and way[1] else ""
    return Host(name, "worker", address, machine=f"ssh://{user}{address}")


def _token(context: Context) -> int:
    """Print the command with which a new worker joins."""
    seconds = parse_duration(context.arguments.ttl)
    if seconds <= 0:
        raise ValueError("--ttl: must be longer than 0")
    token = tokens.create(Api.from_kubeconfig(context.admin), seconds)
    ca = (context.state.root / "pki" / "ca.pem").read_bytes()
    print(f"Run this as root on the new machine. It works for {context.arguments.ttl}.\n", file=sys.stderr)
    print(tokens.command(context.topology, token, ca))
    return 0


def _reboot(context: Context) -> int:
    """Reboot a machine, and wait until it works again."""
    report = Reporter()
    with context.lock():
        api = Api.from_kubeconfig(context.admin)
        missed = Reboot(context.host(), api, report, context.arguments.timeout).run()
    if missed:
        report.missed(missed)
    return 1 if missed else 0


def _undo(context: Context) -> int:
    """Bring back what a machine had before the last change."""
    host, report = context.host(), Reporter()
    with context.lock():
        code, _ = Remote(host).run(
            f"python3 - undo --timeout {context.arguments.timeout}",
            give=send_installer,
            on_line=lambda line: report.step(f"{host.name}: {line}"),
            may_fail=(1,),
        )
    return code


def _bundle(context: Context) -> int:
    """Write the packages of hosts as archives, for machines that this one cannot reach."""
    names = context.arguments.hosts or [host.name for host in context.topology.hosts]
    hosts, to = [context.topology.host(name) for name in names], context.arguments.to
    with context.lock():
        packing = Packing(context.topology, context.state, Reporter())
        to.mkdir(mode=0o700, parents=True, exist_ok=True)
        for host in hosts:
            name = f"{context.topology.name}-{host.name}"
            path = to / f"{name}.tar"
            path.unlink(missing_ok=True)
            # The package holds keys.
            with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                packing.package(host).write(file, f"{name}/")
            print(f"{path}\n    on {host.name}: tar -xf {path.name} && sudo python3 {name}/install.py")
    return 0


def _load(context: Context) -> int:
    """Copy images to all workers."""
    hosts = _workers(context)
    troubles = context.run().each(hosts, _trouble)
    reached = [Machine(host) for host, trouble in zip(hosts, troubles, strict=True) if not trouble]
    context.state.make()
    loader = Loader(context.state.images, reached, embedded=False)
    code = loader.run_command(context.arguments)
    for trouble in filter(None, troubles):
        print(f"{trouble}; `hardway up` brings the images there")
    return code


def _workers(context: Context) -> list[Host]:
    """All workers, also those that joined by themselves. Raises Unreachable, APIError."""
    hosts = list(context.topology.nodes)
    if not context.admin.exists():  # before the first `up`
        return hosts
    api, known = Api.from_kubeconfig(context.admin), {host.name for host in hosts}
    found = approval.addresses(api.get("/api/v1/nodes")["items"])
    joined = [name for name, addresses in found.items() if addresses and name not in known]
    hosts += [_joined(context.topology, api, name) for name in joined]
    api.close()
    return hosts


def _trouble(host: Host) -> str:
    """The reason why a machine cannot be used now, or nothing."""
    try:
        Remote(host).run("true")
    except HostTrouble as error:
        return str(error)
    return ""


def _trace(context: Context) -> int:
    """Show the path of a packet."""
    from deploy.operate import trace

    def configuration(host: Host) -> str:
        try:
            return Remote(host).run(f"cat /{trace.PROXY_CONFIG}")[1]
        except HostTrouble:  # then its proxy has the mode of the topology
            return ""

    hosts = _workers(context)
    texts = context.run().each(hosts, configuration)
    modes = trace.modes_in({host.name: text for host, text in zip(hosts, texts, strict=True)})
    try:
        return trace.trace(context.admin, context.topology, modes, *context.arguments.ends)
    except trace.TraceError as error:
        raise ValueError(f"trace: {error}") from None


def _addons(context: Context) -> int:
    """List, add and remove add-ons."""
    listing = context.arguments.action == "list"
    with (
        contextlib.nullcontext() if listing else context.lock(),
        addonfolders.fetched(context.topology, context.state) as folders,
    ):
        if listing:
            addons.show(folders)
        else:
            addons.change(folders, context.arguments)
    return 0


def _console(context: Context) -> int:
    from deploy.console.command import console
    from deploy.machines.console import MachineFaults, MachineHosts

    topology = context.topology
    watcher, breaker = MachineHosts(topology), MachineFaults(topology)
    return console(topology, context.admin, watcher, breaker, context.arguments.port)


def _open(context: Context) -> int:
    arguments = context.arguments
    show = (lambda _: None) if arguments.url else reach.show
    if arguments.service is None:
        from webui.app import page

        return page(arguments.kubeconfig or context.admin, arguments.port, show)
    url = opening.find(Api.from_kubeconfig(context.admin), reach.parse_service(arguments.service))
    print(url)
    if url.startswith("http"):
        show(url)
    return 0


def _why(context: Context) -> int:
    controllers = [Machine(host) for host in context.topology.by_role("controller")]
    print(why.ask(controllers, context.admin, context.arguments.pod))
    return 0


def _chaos(context: Context) -> int:
    return chaos.run(context.topology, context.arguments)


def _backup(context: Context) -> int:
    backup.save(context.topology, context.state, context.arguments.file)
    print(SAVED.format(file=context.arguments.file))
    return 0


def _restore(context: Context) -> int:
    with context.lock():
        backup.restore(context.run(), context.arguments.file)
    print(RESTORED)
    return 0


def _smoke(context: Context) -> int:
    from deploy.operate.smoke.runner import smoke

    return smoke(context.state, context.topology, context.admin, context.arguments)


COMMANDS: Mapping[str, Callable[[Context], int]] = {
    "up": _up,
    "down": _down,
    "clean": _clean,
    "status": _status,
    "exec": _exec,
    "shell": _shell,
    "logs": _logs,
    "start": _systemctl("start"),
    "stop": _systemctl("stop"),
    "restart": _systemctl("restart"),
    "kill": _kill,
    "smoke": _smoke,
    "load": _load,
    "open": _open,
    "trace": _trace,
    "console": _console,
    "addons": _addons,
    "why": _why,
    "bundle": _bundle,
    "backup": _backup,
    "chaos": _chaos,
    "restore": _restore,
    "doctor": _doctor,
    "worker": _worker,
    "reboot": _reboot,
    "token": _token,
    "undo": _undo,
}
# Commands that touch no host, and work as for a lab.
SAME = frozenset({"kubeconfig", "pki", "install-packages", "etcd"})


def run(topology: Topology, state: State, arguments: argparse.Namespace) -> int:
    """Run a command for a cluster on machines. Raises ValueError if there is none for it yet."""
    command = COMMANDS.get(arguments.verb)
    if command is None:
        raise ValueError(f"{arguments.verb}: not supported yet for a cluster on machines")
    return command(Context(topology, state, arguments))
