"""Commands that check the cluster or the machine: smoke, doctor, install-packages."""

from __future__ import annotations

import argparse
import os

from deploy.access.goals import Reporter
from deploy.bringup import doctor, noproxy, privileges
from deploy.bringup.finding import Finding, render
from deploy.hosts import solo
from deploy.machines import firewalls
from deploy.machines.ssh import each
from deploy.machines.up import Up
from deploy.system import packages, provide
from hardway.cli import output
from hardway.cli.context import Context


def smoke_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--client",
        choices=("kubectl", "curl"),
        default="",
        help="the program that calls the API (default: kubectl if installed)",
    )


def smoke(context: Context) -> int:
    from hardway.smoke import runner

    solo.refuse_smoke(context.topology)
    return runner.smoke(context.state, context.topology, context.admin_kubeconfig, context.arguments)


def doctor_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--host", help="for a cluster on machines: check only this host and its connections")
    output.options(parser)


def examine(context: Context) -> int:
    if context.arguments.host:
        raise ValueError("doctor --host: only for hosts with a `machine`; this cluster's hosts are simulated")
    results = doctor.report(context.topology, context.state, context.closed)
    output.show(context.arguments, render(results), [each.data() for each in results])
    return 1 if any(not result.ok and result.fatal for result in results) else 0


def examine_machines(context: Context) -> int:
    """Run `hardway doctor` for remote machines: check each machine and the ports needed between them."""
    run, only = Up(context.topology, context.state, Reporter()), context.arguments.host or ""
    if only:
        each([context.host()], run.look)
    else:
        run.examine()
    closed = firewalls.closed(firewalls.needs(context.topology, only))
    fix = "A firewall may be blocking these ports."
    results = [Finding("ports", "", sentence, fix).data() for sentence in closed]
    warnings = [each for each in noproxy.findings(context.topology, os.environ) if not each.ok]
    lines = [*closed, fix] if closed else []
    text = "\n".join([*lines, *render(warnings).splitlines()]) or "nothing is wrong"
    output.show(context.arguments, text, [*results, *(each.data() for each in warnings)])
    return 1 if closed else 0


def install_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--tests", action="store_true", help="also install the programs that only the tests need"
    )


def install_packages(arguments: argparse.Namespace) -> int:
    if privileges.prefers_sudo():
        privileges.ask_sudo(f"{privileges.USE_SUDO} is set")
    return provide.provide(for_tests=packages.FOR_TESTS if arguments.tests else ())
