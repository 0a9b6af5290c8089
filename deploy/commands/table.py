"""All commands of `hardway`, in the groups and the order of its help. docs/adding.md has the recipe."""

from __future__ import annotations

from collections.abc import Mapping

from deploy import etcdtools
from deploy.chaos import commands as chaos_line
from deploy.commands import (
    addons,
    backups,
    checks,
    completion,
    credentials,
    drills,
    ending,
    experiments,
    explaining,
    exporting,
    general,
    hosts,
    images,
    machines,
    output,
    pages,
    starting,
    why,
)
from deploy.commands.command import Command
from deploy.labs import command as lab_line

# fmt: off
GROUPS: Mapping[str, tuple[Command, ...]] = {
    "Start and end a cluster": (
        Command("up", "start the cluster, or the parts of it that are down",
                starting.up_options, starting.up, starting.up_on_machines, creates=True),
        Command("down", "end the cluster and keep its state",
                None, ending.end, ending.end_on_machines),
        Command("clean", "end the cluster and remove its state",
                None, ending.clean, ending.clean_on_machines),
        Command("list", "list the clusters on this machine",
                output.options, alone=general.list_clusters),
        Command("worker", "add or remove a worker while applications run",
                starting.worker_options, starting.worker, starting.worker_on_machines),
        Command("backup", "save objects, volumes, images and keys in one file",
                backups.save_options, backups.save, backups.save_on_machines),
        Command("restore", "begin a new cluster with the content of a backup",
                backups.restore_options, backups.restore, backups.restore_on_machines, creates=True),
    ),
    "Use it": (
        Command("kubeconfig", "print the path of the administrator's kubeconfig",
                credentials.kubeconfig_options, credentials.kubeconfig, credentials.kubeconfig,
                reads=True, outside=True),
        Command("load", "copy images to all workers",
                images.load_options, images.load, images.load_on_machines, outside=True),
        Command("open", "open the cluster's objects or a Service in a browser",
                pages.open_options, pages.open_page, pages.open_page, reads=True, outside=True),
        Command("addons", "list, add and remove what the cluster keeps in place",
                addons.options, addons.addons, addons.addons_on_machines, reads=("list",)),
        Command("pki", "show or renew certificates",
                credentials.pki_options, credentials.pki, credentials.pki, reads=("status",)),
    ),
    "Find out what is wrong": (
        Command("status", "show store members, API servers, nodes, pods and units",
                output.options, checks.status, checks.status, reads=True),
        Command("why", "follow an object's trouble to its first cause: why KIND/NAME",
                why.options, why.why, why.why, reads=True),
        Command("story", "show which daemon did what to an object and its children: story KIND/NAME",
                why.options, why.story, why.story, reads=True),
        Command("trace", "show the path of a packet: trace FROM TO",
                explaining.trace_options, explaining.trace, explaining.trace_on_machines, reads=True),
        Command("smoke", "test each daemon of the running cluster from outside",
                checks.smoke_options, checks.smoke, checks.smoke),
        Command("doctor", "check this machine, and say what to do about problems",
                checks.doctor_options, checks.examine, checks.examine_machines, reads=True),
        Command("export-logs", "copy the logs of all hosts and pods into one folder",
                exporting.options, exporting.export_logs, exporting.export_logs),
        Command("install-packages", "provide missing programs, without adding a service to this machine",
                checks.install_options, alone=checks.install_packages),
    ),
    "Work on a host": (
        Command("shell", "open a shell on a host (or in `router`)",
                hosts.host_options, hosts.shell, hosts.shell_on_machines),
        Command("exec", "run a command on a host (or in `router`): exec HOST -- COMMAND",
                hosts.exec_options, hosts.execute, hosts.execute_on_machines),
        Command("logs", "show the log of a unit",
                hosts.logs_options, hosts.logs, hosts.logs_on_machines, reads=True, outside=True),
        Command("stop", "end a unit and keep it down",
                hosts.stop_options, hosts.stop, hosts.systemctl),
        Command("start", "start a stopped unit",
                hosts.start_options, hosts.start, hosts.systemctl),
        Command("restart", "stop and start a unit",
                hosts.restart_options, hosts.restart, hosts.systemctl),
        Command("kill", "send a signal to a unit",
                hosts.kill_options, hosts.kill, hosts.kill_on_machines),
        Command("etcd", "restore a snapshot, or print the log or database of a stopped member",
                etcdtools.options, alone=etcdtools.run),
    ),
    "Learn, and study failure": (
        Command("lab", "prepare, check or run the labs of docs/labs",
                lab_line.options, experiments.lab, None, reads=("list",)),
        Command("drill", "break the cluster, and practise its repair",
                drills.options, drills.drill, drills.drill, reads=drills.READS),
        Command("chaos", "inject faults, and check that no acknowledged write is lost",
                chaos_line.options, experiments.chaos, experiments.chaos_on_machines, reads=("list",)),
        Command("console", "open a web page that shows the cluster and injects faults",
                pages.console_options, pages.console, pages.console_on_machines),
    ),
    "Only for several machines": (
        Command("bundle", "write an archive for each machine, to install it without ssh",
                machines.bundle_options, None, machines.bundle),
        Command("reboot", "reboot a machine; a worker's pods move to other nodes first",
                machines.reboot_options, None, machines.reboot),
        Command("undo", "go back to what a machine had before `up` changed it",
                machines.undo_options, None, machines.undo),
        Command("token", "let new machines join as workers",
                machines.token_options, None, machines.token),
    ),
    "About this program": (
        Command("version", "print the versions of Hardway and of its Kubernetes API",
                output.options, alone=general.version),
        Command("completion", "print a script that completes commands in bash, zsh or fish",
                completion.options, alone=completion.script),
        Command("help", "show all commands, or the options of one",
                general.help_options, alone=general.show_help),
    ),
}
# fmt: on
COMMANDS: Mapping[str, Command] = {command.name: command for group in GROUPS.values() for command in group}
