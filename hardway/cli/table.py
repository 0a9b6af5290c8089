"""The table of all `hardway` commands, grouped as in the help.

docs/contributing/adding.md explains how to add one.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import TYPE_CHECKING

from hardway.cli import commandline, completion
from hardway.cli.command import Command
from hardway.cli.lazy import LazyModule

# Only the chosen command is imported. mypy checks the rows against the real modules.
if TYPE_CHECKING:
    from deploy import etcdtools
    from hardway.cli import (
        addons,
        backups,
        bare,
        browser,
        chaos,
        checks,
        credentials,
        develop,
        down,
        drills,
        exportlogs,
        general,
        hosts,
        images,
        labs,
        logs,
        machines,
        output,
        status,
        trace,
        up,
        why,
    )
else:
    etcdtools = LazyModule("deploy.etcdtools")
    addons = LazyModule("hardway.cli.addons")
    backups = LazyModule("hardway.cli.backups")
    bare = LazyModule("hardway.cli.bare")
    browser = LazyModule("hardway.cli.browser")
    chaos = LazyModule("hardway.cli.chaos")
    checks = LazyModule("hardway.cli.checks")
    credentials = LazyModule("hardway.cli.credentials")
    develop = LazyModule("hardway.cli.develop")
    down = LazyModule("hardway.cli.down")
    drills = LazyModule("hardway.cli.drills")
    exportlogs = LazyModule("hardway.cli.exportlogs")
    general = LazyModule("hardway.cli.general")
    hosts = LazyModule("hardway.cli.hosts")
    images = LazyModule("hardway.cli.images")
    labs = LazyModule("hardway.cli.labs")
    logs = LazyModule("hardway.cli.logs")
    machines = LazyModule("hardway.cli.machines")
    output = LazyModule("hardway.cli.output")
    status = LazyModule("hardway.cli.status")
    trace = LazyModule("hardway.cli.trace")
    up = LazyModule("hardway.cli.up")
    why = LazyModule("hardway.cli.why")


def _always(arguments: argparse.Namespace) -> bool:
    return True


# fmt: off
GROUPS: Mapping[str, tuple[Command, ...]] = {
    "Start here": (
        Command("up", "start the cluster, or the parts of it that are down",
                up.up_options, up.up, up.up_on_machines, creates=True, check=up.check_passed_on),
        Command("kubeconfig", "print the path of the administrator's kubeconfig",
                credentials.kubeconfig_options, credentials.kubeconfig, credentials.kubeconfig,
                bare=credentials.kubeconfig, reads=True, outside=True, needs_api=True),
        Command("status", "show etcd members, API servers, nodes, pods and units",
                output.options, status.status, status.status, bare=status.status, reads=True),
        Command("open", "open the cluster's objects or a Service in a browser",
                browser.open_options, browser.open_page, browser.open_page, reads=True, outside=True),
        Command("load", "copy images to all workers; list, remove or prune them",
                images.load_options, images.load, images.load,
                bare=images.load, reads=("list",), concurrent=_always, outside=True),
        Command("why", "trace an object's problem to its root cause: why KIND/NAME",
                why.why_options, why.why, why.why, bare=why.why, reads=True, needs_api=True),
        Command("logs", "show the log of a unit, or the logs of all units merged by time",
                logs.options, logs.logs, logs.logs, bare=logs.merged, reads=True, outside=True,
                any_version=True),
        Command("lab", "prepare, check or run the labs of docs/labs",
                labs.options, labs.lab, None, reads=("list",), teaches=True, concurrent=labs.runs_commands,
                alone=labs.without_cluster, is_alone=labs.needs_no_cluster, applies=labs.starts_hosts),
        Command("down", "stop the cluster and keep its state",
                down.options, down.stop, down.down_on_machines, any_version=True),
        Command("clean", "stop the cluster and remove its state",
                down.options, down.clean, down.clean_on_machines, deletes=True, any_version=True,
                check=down.check_removable),
    ),
    "Manage clusters": (
        Command("list", "list the clusters on this machine",
                output.options, alone=general.list_clusters),
        Command("worker", "add or remove a worker while applications are running",
                up.worker_options, up.worker, up.worker_on_machines,
                applies=lambda arguments: arguments.action == "add"),
        Command("addons", "list, add and remove add-ons: manifests that the cluster applies itself",
                addons.options, addons.addons, addons.addons, reads=("list",)),
        Command("pki", "show or renew certificates",
                credentials.pki_options, credentials.pki, credentials.pki, reads=("status",),
                applies=lambda arguments: arguments.action == "generate"),
        Command("backup", "save the whole cluster in one file",
                backups.save_options, backups.run_backup, backups.run_backup),
        Command("restore", "create a new cluster from a backup",
                backups.restore_options, backups.run_restore, backups.restore_on_machines,
                creates=True, restores=True),
    ),
    "Find out what is wrong": (
        Command("story", "show which daemon did what to an object, and its trace: story KIND/NAME",
                why.story_options, why.story, why.story, bare=why.story, reads=True, needs_api=True),
        Command("trace", "show the path of a packet: trace FROM TO",
                trace.trace_options, trace.trace, trace.trace, reads=True),
        Command("smoke", "test each daemon of the running cluster from outside",
                checks.smoke_options, checks.smoke, checks.smoke, concurrent=_always),
        Command("doctor", "check this machine, and suggest fixes for any problems",
                checks.doctor_options, checks.examine, checks.examine_machines, reads=True,
                previews=True, applies=_always),
        Command("export-logs", "copy the logs of all hosts and pods into one folder",
                exportlogs.options, exportlogs.export_logs, exportlogs.export_logs, concurrent=_always),
        Command("etcd", "check, restore or serve a snapshot; print a member's log or database",
                etcdtools.options, alone=etcdtools.run),
    ),
    # Like faults, these must be able to act on a host while `up` or another command waits for it.
    "Work on a host": (
        Command("shell", "open a shell on a host (or in `router`)",
                hosts.host_options, hosts.shell, hosts.shell, bare=hosts.shell, concurrent=_always),
        Command("exec", "run a command on a host (or in `router`): exec HOST -- COMMAND",
                hosts.exec_options, hosts.execute, hosts.execute, bare=hosts.execute, concurrent=_always),
        Command("stop", "stop a unit (a daemon of a host), and keep it down",
                hosts.stop_options, hosts.stop, hosts.stop, concurrent=_always),
        Command("start", "start a stopped unit",
                hosts.start_options, hosts.start, hosts.start, concurrent=_always),
        Command("kill", "send a signal to a unit",
                hosts.kill_options, hosts.kill, hosts.kill, concurrent=_always),
    ),
    "Change the code": (
        Command("restart", "restart a daemon with the code on disk, on one host or on all",
                develop.restart_options, develop.restart, develop.restart,
                concurrent=lambda arguments: arguments.watch),
        Command("debug", "run a daemon in this terminal, to step through it with pdb or an editor",
                develop.debug_options, develop.debug, None, concurrent=_always),
    ),
    "Practise, and study failure": (
        Command("bare", "start four empty hosts, for Kubernetes The Hard Way or kubeadm",
                bare.options, alone=bare.run),
        Command("drill", "break the cluster, and practise repairing it",
                drills.options, drills.drill, drills.drill, bare=drills.drill,
                reads=("list", "show"), concurrent=lambda arguments: arguments.action == "check"),
        Command("chaos", "inject faults, and check that no acknowledged write is lost",
                chaos.options, chaos.chaos, chaos.chaos, reads=("list",),
                alone=chaos.simulate, is_alone=chaos.is_simulated, portable=True,
                error_code=chaos.error_code, concurrent=_always),
        Command("console", "open a web page that shows the cluster and injects faults",
                browser.console_options, browser.console, browser.console, concurrent=_always),
    ),
    "Only for several machines": (
        Command("bundle", "write an archive for each machine, to install it without ssh",
                machines.bundle_options, None, machines.bundle, applies=_always),
        Command("reboot", "reboot a machine; a worker's pods move to other nodes first",
                machines.reboot_options, None, machines.reboot),
        Command("undo", "roll back the last change that `up` made to a machine",
                machines.undo_options, None, machines.undo),
        Command("token", "let new machines join as workers",
                machines.token_options, None, machines.token, concurrent=_always),
    ),
    "About this program": (
        Command("install-packages", "install missing or outdated programs, without adding a service",
                checks.install_options, alone=checks.install_packages),
        Command("version", "print Hardway's version and commit, and the version of its Kubernetes API",
                output.options, alone=general.version, portable=True),
        Command("completion", "print a script that completes commands in bash, zsh or fish",
                completion.options, alone=completion.script, portable=True),
        Command("help", "show all commands, or the options of one command",
                commandline.help_options, alone=commandline.show_help, portable=True),
    ),
}
# fmt: on
COMMANDS: Mapping[str, Command] = {command.name: command for group in GROUPS.values() for command in group}
