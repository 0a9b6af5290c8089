"""Commands that check the cluster or the machine: status, smoke, doctor, install-packages."""

from __future__ import annotations

import argparse
import json

from deploy.access.api import Api, APIError, Unreachable
from deploy.access.goals import Reporter
from deploy.bringup import doctor
from deploy.bringup.finding import render
from deploy.commands.context import Context
from deploy.machines import firewalls
from deploy.machines.ssh import HostTrouble
from deploy.machines.up import Up, ask, each
from deploy.operate.status import Looker, table
from deploy.system import packages
from deploy.topology import Host


def status(context: Context) -> int:
    print(Looker(context.topology, context.state).report().text())
    return 0


def _units_of(host: Host) -> list[tuple[str, ...]]:
    try:
        units = json.loads(ask(host, "status"))
    except HostTrouble as error:
        return [(host.name, host.address, "-", "unknown", "", str(error))]
    return [
        (host.name, host.address, unit["name"], unit["SubState"], unit["NRestarts"], unit["lacking"])
        for unit in units
    ] or [(host.name, host.address, "-", "not installed", "", "")]


def status_on_machines(context: Context) -> int:
    rows = [row for part in each(context.topology.hosts, _units_of) for row in part]
    print(table(("HOST", "ADDRESS", "UNIT", "STATE", "RESTARTS", "TROUBLE"), rows))
    if not context.admin_kubeconfig.exists():
        return 0
    looker, api = Looker(context.topology, context.state), Api.from_kubeconfig(context.admin_kubeconfig)
    try:
        print("\n" + table(("NODE", "STATE", "PODS' RANGE"), looker.nodes(api)))
        print("\n" + table(("NAMESPACE", "PODS", "COUNT"), looker.pods(api)))
    except (Unreachable, APIError) as error:
        print(f"\nAPI at {context.topology.outside_server}: {error}")
    return 0


def smoke_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--client", choices=("kubectl", "curl"), default="", help="default: kubectl if installed"
    )


def smoke(context: Context) -> int:
    from deploy.operate.smoke import runner

    return runner.smoke(context.state, context.topology, context.admin_kubeconfig, context.arguments)


def doctor_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--host", help="for hosts with a `machine`: check only this one and its connections")


def examine(context: Context) -> int:
    if context.arguments.host:
        raise ValueError("doctor --host: only for hosts with a `machine`; those here are simulated")
    findings = doctor.report(context.topology, context.state, context.closed)
    print(render(findings))
    return 1 if any(not finding.ok and finding.fatal for finding in findings) else 0


def examine_machines(context: Context) -> int:
    """Look at the machines, and at the connections that they need between them."""
    run, only = Up(context.topology, context.state, Reporter()), context.arguments.host or ""
    if only:
        each([context.host()], run.look)
    else:
        run.examine()
    if closed := firewalls.closed(firewalls.needs(context.topology, only), each):
        print("\n".join(closed) + "\nA firewall may close these ports.")
        return 1
    print("nothing is wrong")
    return 0


def install_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--tests", action="store_true", help="also those that only the tests need")


def install_packages(arguments: argparse.Namespace) -> int:
    return packages.provide(tests=arguments.tests)
