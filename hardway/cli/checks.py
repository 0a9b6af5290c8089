"""Commands that check the cluster or the machine: status, smoke, doctor, install-packages."""

from __future__ import annotations

import argparse
import json
from dataclasses import asdict

from deploy.access.goals import Reporter
from deploy.bringup import doctor
from deploy.bringup.checkresult import CheckResult, render
from deploy.machines import firewalls
from deploy.machines.ssh import MachineError
from deploy.machines.up import Up, ask, each
from deploy.system import packages, provide
from deploy.topology import Host
from hardway.cli import output
from hardway.cli.context import Context
from hardway.status import quorum
from hardway.status import report as status_report
from hardway.status.bare import inspector
from hardway.status.report import Report, Section

EXIT_CODES = {"healthy": 0, "down": 3, "degraded": 4}  # of `status`; 3 is also that of `systemctl status`


def status(context: Context) -> int:
    found = report(context)
    sections = {each.key: output.records(each.header, each.rows) for each in found.sections}
    data = {
        "name": found.name,
        "state": found.state,
        **sections,
        "troubles": list(map(asdict, found.problems)),
    }
    output.show(context.arguments, found.text(), data)
    return EXIT_CODES[found.state]


def report(context: Context) -> Report:
    """Ask every part of a local cluster or of machines."""
    looker = inspector(context.topology, context.state)
    if not context.topology.on_machines:
        return looker.report()
    rows = units(context)
    found = Report(context.topology.name, any(row[3] == "running" for row in rows))
    found.sections.append(Section("units", ("HOST", "ADDRESS", "UNIT", "STATE", "RESTARTS", "PROBLEM"), rows))
    for host, _, unit, state, _, lacking in rows:
        if state == "running" and lacking:
            found.problems.append(
                CheckResult("units", False, f"{host}: {unit}: {lacking}", f"hardway logs {host} {unit}")
            )
    if found.is_up and context.admin_kubeconfig.exists():
        looker.add_objects(found)
    has_api = any(section.key == "nodes" for section in found.sections)
    if found.is_up and not has_api and (problem := _lost_quorum_on_machines(context, rows)):
        found.problems.append(problem)
    return found


def lost_quorum(context: Context) -> CheckResult | None:
    """Ask the members of etcd. Call this only when the API does not work."""
    if context.topology.on_machines:
        return _lost_quorum_on_machines(context, units(context))
    looker = inspector(context.topology, context.state)
    return status_report.lost_quorum(looker.members(), looker.units())


def _lost_quorum_on_machines(context: Context, rows: list[tuple[str, ...]]) -> CheckResult | None:
    """There a member tells only whether it is healthy. A static pod has no row, and tells nothing."""
    if context.topology.has_static_pods:
        return None
    members = {
        host.name: quorum.Member(host.name, False, False) for host in context.topology.by_role("controller")
    }
    for host, _, unit, state, _, lacking in rows:
        if unit == quorum.UNIT:
            members[host] = quorum.Member(host, state == "running", state == "running" and not lacking, state)
    return quorum.lost(list(members.values()))


def units(context: Context) -> list[tuple[str, ...]]:
    """One row for each unit of each host. It begins with host, address, unit and state."""
    if not context.topology.on_machines:
        return inspector(context.topology, context.state).units()
    return [row for part in each(context.topology.hosts, _units_of) for row in part]


def _units_of(host: Host) -> list[tuple[str, ...]]:
    try:
        found = json.loads(ask(host, "status"))
    except MachineError as error:
        return [(host.name, host.address, "-", "unknown", "", str(error))]
    return [
        (host.name, host.address, unit["name"], unit["SubState"], unit["NRestarts"], unit["lacking"])
        for unit in found
    ] or [(host.name, host.address, "-", "not installed", "", "")]


def smoke_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--client",
        choices=("kubectl", "curl"),
        default="",
        help="the program that calls the API (default: kubectl if installed)",
    )


def smoke(context: Context) -> int:
    from hardway.smoke import runner

    return runner.smoke(context.state, context.topology, context.admin_kubeconfig, context.arguments)


def doctor_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--host", help="for hosts with a `machine`: check only this one and its connections")
    output.options(parser)


def examine(context: Context) -> int:
    if context.arguments.host:
        raise ValueError("doctor --host: only for hosts with a `machine`; those here are simulated")
    results = doctor.report(context.topology, context.state, context.closed)
    output.show(context.arguments, render(results), list(map(asdict, results)))
    return 1 if any(not result.ok and result.fatal for result in results) else 0


def examine_machines(context: Context) -> int:
    """Look at the machines, and at the connections that they need between them."""
    run, only = Up(context.topology, context.state, Reporter()), context.arguments.host or ""
    if only:
        each([context.host()], run.look)
    else:
        run.examine()
    closed = firewalls.closed(firewalls.needs(context.topology, only), each)
    remedy = "A firewall may close these ports."
    results = [asdict(CheckResult("ports", False, sentence, remedy)) for sentence in closed]
    output.show(context.arguments, "\n".join([*closed, remedy]) if closed else "nothing is wrong", results)
    return 1 if closed else 0


def install_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--tests", action="store_true", help="also those that only the tests need")


def install_packages(arguments: argparse.Namespace) -> int:
    return provide.provide(for_tests=packages.FOR_TESTS if arguments.tests else ())
