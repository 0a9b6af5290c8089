"""Finds the daemons that do not run, are paused or serve nothing, and the line of a log that tells why."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from deploy import systemd
from deploy.access.control import RESERVED, Control, HostDown, Refused
from deploy.addons import leftout
from deploy.plan.state import State
from deploy.plan.units import Unit
from deploy.topology import ROUTER, Host, Topology
from hardway.develop import health
from hardway.probes.facts import Finding, HostFacts, Topic

COMPLAINT = re.compile(r"^[EFW]\d{4} |error|fail|fatal|invalid|unknown|refused|denied|forbidden|cannot", re.I)
OUR_NAMES = {real: ours for ours, real in systemd.REAL_NAMES.items()}
LOG_END = 1 << 15  # bytes
LAST_LINES = 3
LINES_OF_A_START = 200
STARTING = 5.0  # seconds in which a unit has executed its program
SLOW_START = 120.0  # seconds in which a daemon opens its first port, also on a busy machine
Units = Mapping[str, Mapping[str, Any]]
"""The units of a simulated host by their names, as its supervisor reports them."""


def complaint(lines: Sequence[str], *, has_exited: bool = True) -> str:
    """Pick the last line of a log that looks like an error. After an exit, any last line will do."""
    unindented = [line for line in lines if line[:1].strip()]
    complaints = [line for line in unindented if COMPLAINT.search(line)]
    if has_exited:
        complaints = complaints or unindented
    return "".join(complaints[-1:])[:400]


def last_complaint(log: Path, count: int = LAST_LINES) -> str:
    """Read why a daemon has exited. Only the last lines count: an earlier error may be of an earlier run."""
    try:
        with log.open("rb") as file:
            file.seek(max(file.seek(0, os.SEEK_END) - LOG_END, 0))
            lines = file.read().decode(errors="replace").splitlines()
    except OSError:
        return ""
    return complaint([line for line in lines if line[:1].strip()][-count:])


def real_name(unit: str) -> str:
    return systemd.REAL_NAMES.get(unit, unit)


def units_of(topology: Topology, state: State, host: Host) -> Units:
    """Ask a simulated host for the units that it should run. Raises HostDown."""
    units = dict(Control(host.name, state.socket(host.name)).call("status")["units"])
    is_stopped = leftout.METRICS_UNIT in units and units[leftout.METRICS_UNIT]["state"] != "running"
    if is_stopped and leftout.METRICS in leftout.causes(topology, state):
        del units[leftout.METRICS_UNIT]
    return units


def host_down(host: str, cause: str) -> Finding:
    cure = "`hardway chaos undo` ends a fault, and `hardway up` starts the hosts that are down."
    return Finding(Topic.HOST, host, f"the host is down ({cause})", cure, fatal=host != ROUTER)


def not_running(host: str, unit: str, unit_state: str, last_words: str = "") -> Finding:
    text = f"{real_name(unit)} does not run (its state is {unit_state})"
    cure = f"Run `hardway start {host} {unit}`."
    if last_words:
        text, cure = f"{text}: {last_words}", f"Read `hardway logs {host} {unit}`."
    return Finding(Topic.DAEMON, host, text, cure, OUR_NAMES.get(unit, unit), fatal=host != ROUTER)


def problems(state: State, host: str, units: Units, facts: HostFacts | None) -> Iterator[Finding]:
    """Judge the units of a simulated host by their states and their processes."""
    for name, unit in units.items():
        is_crashing = unit.get("failures", 0) >= 2 and unit["seconds"] < STARTING
        if unit.get("reserved") and unit["state"] != "running":
            yield Finding(Topic.DAEMON, host, f"{real_name(name)} {RESERVED}", unit=name, fatal=False)
        elif unit["state"] != "running" or is_crashing:
            has_failed = unit["state"] != "stopped" or unit.get("failed")
            # In a crash loop, the next run may already have logged its start.
            count = LINES_OF_A_START if unit.get("failures", 0) >= 2 else LAST_LINES
            last_words = last_complaint(state.log(host, name), count) if has_failed else ""
            shown = "restarting" if unit["state"] == "running" else unit["state"]
            yield not_running(host, name, shown, last_words)
        elif facts is not None and (finding := _idle(state, facts, name, unit)):
            yield finding


def _idle(state: State, facts: HostFacts, name: str, unit: Mapping[str, Any]) -> Finding | None:
    """Check a unit that has a process. Each unit is a session of its own."""
    host = facts.host
    processes = [each for each in facts.processes if each.session == unit["pid"]]
    if any(each.is_stopped and each.pid == unit["pid"] for each in processes):
        cure = f"Run `hardway chaos undo`, or `hardway exec {host} -- kill -CONT {unit['pid']}`."
        return Finding(Topic.DAEMON, host, f"{real_name(name)} is paused by a signal", cure, name)
    is_silent = processes and not any(each.ports for each in processes)
    # The kernel cuts the name of a process. Ours take theirs only after their imports.
    is_its_program = any(real_name(name).startswith(each.name) or "python" in each.name for each in processes)
    patience = SLOW_START if is_its_program else STARTING
    if name not in health.CHECKS or unit["seconds"] < patience or not is_silent:
        return None
    if {"--secure-port=0", "--policies-only", "--policies-only=true"} & set(arguments(state, host, name)):
        return None
    text = f"{real_name(name)} listens on no port; its unit runs the program {processes[0].name}"
    cure = f"Read `hardway logs {host} {name}`, and `hardway exec {host} -- systemctl cat {name}`."
    return Finding(Topic.DAEMON, host, text, cure, name)


def arguments(state: State, host: str, name: str) -> Sequence[str]:
    """Ask a simulated host for the command line of a unit. It is empty if the host does not tell."""
    try:
        return Unit.from_json(Control(host, state.socket(host)).call("describe", unit=name)["unit"]).argv
    except (HostDown, Refused, OSError):
        return ()
