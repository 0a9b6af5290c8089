"""Commands that only apply to clusters on remote machines: bundle, reboot, undo and token."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from apimachinery.userfiles.outputs import Output, tar_with
from componentbase.flags import parse_duration
from deploy.access.api import Api
from deploy.access.goals import Reporter
from deploy.bringup import applied
from deploy.bringup.up import DEFAULT_TIMEOUT
from deploy.machines import scripts, tokens
from deploy.machines.packager import Packing
from deploy.machines.reboot import Reboot
from deploy.machines.ssh import Remote
from deploy.plan import folder, sizes, versions
from hardway.cli import draining
from hardway.cli.context import Context

BUNDLE = Output(
    "an archive of `hardway bundle`", tar_with("*/manifest.json", "*/install.py", "*/files/etc/*")
)


def bundle_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "hosts", nargs="*", metavar="host", help="the hosts to write archives for (default: all)"
    )
    parser.add_argument(
        "--to", type=Path, default=Path(), help="folder for the archives (default: the current folder)"
    )


def bundle(context: Context) -> int:
    """Write an installation archive for each host, to install machines that cannot be reached over SSH."""
    names = context.arguments.hosts or [host.name for host in context.topology.hosts]
    hosts, to = [context.topology.host(name) for name in names], context.arguments.to
    paths = {host: to / f"{context.topology.name}-{host.name}.tar" for host in hosts}
    for path in paths.values():
        BUNDLE.check(path)
    sizes.refuse_too_many(context.topology, applied.load(context.state.root))
    versions.check(context.state.root, context.topology.release)
    record = context.recorder()
    folder.claim(context.state.root, machines=True)
    folder.record_version(context.state.root, context.topology.release)
    record()
    packing = Packing(context.topology, context.state, Reporter())
    to.mkdir(mode=0o700, parents=True, exist_ok=True)
    for host, path in paths.items():
        name = path.stem
        with BUNDLE.replacing(path) as file:
            packing.package(host).write(file, f"{name}/")
        print(f"{path}\n    on {host.name}: tar -xf {path.name} && sudo python3 {name}/install.py")
    return 0


def reboot_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", help="the name of the machine in the topology")
    parser.add_argument(
        "--timeout", type=float, default=DEFAULT_TIMEOUT * 4, help="seconds to wait (default: %(default)s)"
    )
    draining.options(parser, "for a worker", without="--ignore-daemonsets")


def reboot(context: Context) -> int:
    """Reboot a machine, and wait until it is healthy again."""
    report = Reporter()
    api = Api.from_kubeconfig(context.admin_kubeconfig)
    timeout, options = context.arguments.timeout, draining.chosen(context.arguments)
    missed = Reboot(context.topology, context.state, context.host(), api, report, timeout, options).run()
    if missed:
        report.missed(missed)
    return 1 if missed else 0


def undo_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", help="the name of the machine in the topology")
    parser.add_argument(
        "--timeout", type=float, default=DEFAULT_TIMEOUT, help="seconds to wait (default: %(default)s)"
    )


def undo(context: Context) -> int:
    """Roll a machine back to its state before the last change that `hardway up` made."""
    host, report = context.host(), Reporter()
    code, _ = Remote(host).run(
        f"python3 - undo --timeout {context.arguments.timeout}",
        give=scripts.inlined(scripts.INSTALL),
        on_line=lambda line: report.step(f"{host.name}: {line}"),
        may_fail=(1,),
    )
    return code


def token_options(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(required=True, metavar="command", dest="action")
    create = actions.add_parser("create", help="print the command that joins a machine to the cluster")
    create.add_argument("--ttl", default="24h", help="how long the token is valid (default: %(default)s)")


def token(context: Context) -> int:
    """Create a bootstrap token, and print the command that joins a new worker to the cluster."""
    seconds = parse_duration(context.arguments.ttl)
    if seconds <= 0:
        raise ValueError("--ttl: must be greater than 0")
    made = tokens.create(Api.from_kubeconfig(context.admin_kubeconfig), seconds)
    ca = (context.state.root / "pki" / "ca.pem").read_bytes()
    print(f"Run this as root on the new machine. It is valid for {context.arguments.ttl}.\n", file=sys.stderr)
    print(tokens.command(context.topology, made, ca))
    return 0
