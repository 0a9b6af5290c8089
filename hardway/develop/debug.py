"""`hardway debug`: stops a daemon's unit, and runs the daemon in the user's terminal instead."""

from __future__ import annotations

import importlib.util
import os
import select
import signal
import sys
from pathlib import Path

from componentbase import linux
from deploy import systemd
from deploy.access import code
from deploy.advice import hardway
from deploy.bringup.plan import Plan
from deploy.gateway.plan import ACCOUNTS_VARIABLE
from deploy.hosts import launch
from deploy.plan.units import Unit
from deploy.system import importcheck
from deploy.topology import Host
from hardway.develop import foreground
from hardway.develop.editorport import EditorPort
from hardway.develop.takeover import Takeover, extra_flags
from hardway.probes import placement
from hardway.probes.placement import Instance

MAINTENANCE_INTERVAL = 3.0
TERMINAL_VARIABLES = ("TERM", "LANG", "LC_ALL", "NO_COLOR", "PYTHONBREAKPOINT")


def run(plan: Plan, name: str, host: Host | None, port: int) -> int:
    """Run a daemon under pdb, or under debugpy if `port` is set, and return its exit code.

    The arguments and the code are checked before the cluster is changed. Raises ValueError, HostDown or
    Refused.
    """
    instance = _choose_instance(plan, name, host)
    unit, root = _checked_unit(plan, instance)
    environment = _environment(plan, instance, unit, root)
    editor_port = _open_editor_port(plan, instance, port) if port else None
    takeover = Takeover(plan, instance)
    try:
        takeover.begin()
        print(f"{instance} is now running in this terminal. Press Ctrl-C to stop it.")
        pid = foreground.start(plan, instance.host, _command_line(unit, port), environment)
        if editor_port:
            editor_port.start()
        exit_code = _maintain_until_exit(pid, takeover)
    finally:
        takeover.end()
    takeover.wait_until_restored()
    print("The cluster is back to normal.")
    return exit_code


def _choose_instance(plan: Plan, name: str, host: Host | None) -> Instance:
    if name in placement.IN_ADDONS:
        raise ValueError(
            f"debug: {name} runs only in pods; use `{hardway('restart', name)}` to apply your edits"
        )
    instances = placement.find(plan, name, host)
    # With static pods the controllers run kubelets too, but prefer a worker, where users' pods run.
    on_workers = [instance for instance in instances if instance.host.role == "worker"]
    return (on_workers or instances)[0]


def _checked_unit(plan: Plan, instance: Instance) -> tuple[Unit, Path]:
    """Check that the daemon's code can be imported, and return its unit and its source directory."""
    host_code = code.ask(plan.control(instance.host))
    unit = launch.as_package(placement.describe(plan, instance))
    if unit is None:
        raise ValueError(f"debug: {instance} is not running from Hardway's Python sources")
    importcheck.check(str(unit.package), host_code.edited, host_code.root)
    return unit, host_code.root


def _open_editor_port(plan: Plan, instance: Instance, port: int) -> EditorPort:
    if importlib.util.find_spec("debugpy") is None:
        raise ValueError(
            f"debug: attaching an editor requires debugpy: {sys.executable} -m pip install debugpy"
        )
    return EditorPort(port, plan.control(instance.host))


def _command_line(unit: Unit, port: int) -> list[str]:
    python = [sys.executable, "-P", "-u", "-X", "frozen_modules=off"]  # debugpy warns of frozen modules
    name = systemd.REAL_NAMES.get(unit.name, unit.name)
    daemon = [name, str(unit.package), *unit.argv, *extra_flags(unit.name)]
    return [*python, "-m", "hardway.develop.debuggee", str(port), *daemon]


def _environment(plan: Plan, instance: Instance, unit: Unit, root: Path) -> dict[str, str]:
    """Return the debugged daemon's environment: that of its unit, plus the user's terminal settings."""
    starter = "kubelet" if instance.is_static_pod else instance.name
    inherited = plan.control(instance.host).call("describe", unit=starter)["environment"]
    environment = {name: value for name, value in inherited.items() if name not in TERMINAL_VARIABLES}
    environment.update(unit.environment)
    environment.update({name: os.environ[name] for name in TERMINAL_VARIABLES if name in os.environ})
    environment.pop(ACCOUNTS_VARIABLE, None)  # it refers to a file descriptor that only the supervisor has
    environment["PYTHONPATH"] = str(root)
    return environment


def _maintain_until_exit(pid: int, takeover: Takeover) -> int:
    process = linux.open_process(pid)
    usual_handler = signal.signal(signal.SIGINT, lambda number, frame: os.kill(pid, number))
    try:
        while not select.select([process], [], [], MAINTENANCE_INTERVAL)[0]:
            takeover.maintain()
    finally:
        signal.signal(signal.SIGINT, usual_handler)
        os.close(process)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
