"""Finds daemons that are stopped, paused or not listening, and the log line that explains each failure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from deploy.access.control import RESERVED
from deploy.access.host import HOST_ERRORS, ClusterHost
from deploy.access.unitstatus import UnitStatus
from deploy.advice import hardway, selected
from deploy.bringup.finding import Finding, Topic
from deploy.systemd import OUR_NAMES, REAL_NAMES
from hardway.probes import health
from hardway.probes.facts import HostFacts
from hardway.probes.layout import Layout
from hardway.probes.units import HostUnits, is_in_service, process_of, state_of

COMPLAINT = re.compile(r"^[EFW]\d{4} |error|fail|fatal|invalid|unknown|refused|denied|forbidden|cannot", re.I)
LOG_END = 500  # log lines to read; some programs print their whole help text after an error
LAST_LINES = 3
LINES_OF_A_START = 200
STARTING = 5.0  # seconds allowed for a unit to execute its program
SLOW_START = 120.0  # seconds allowed for a daemon to open its first port, even on a busy machine
WITHOUT_PORTS = {"--secure-port=0", "--policies-only", "--policies-only=true"}


def complaint(lines: Sequence[str], *, has_exited: bool = True) -> str:
    """Return the last log line that looks like an error.

    If there is no such line and the daemon has exited, returns the last unindented line.
    """
    unindented = [line for line in lines if line[:1].strip()]
    complaints = [line for line in unindented if COMPLAINT.search(line)]
    if has_exited:
        complaints = complaints or unindented
    return "".join(complaints[-1:])[:400]


def last_complaint(lines: Sequence[str], count: int = LAST_LINES) -> str:
    """Return the log line that explains why a daemon exited.

    Only the last `count` lines are searched, because an older error may belong to a previous run.
    """
    return complaint([line for line in lines if line[:1].strip()][-count:])


def log_end(access: ClusterHost, unit: str) -> list[str]:
    """Return the last lines of a daemon's log, or an empty list if the log cannot be read."""
    try:
        return access.log_tail(unit, LOG_END)
    except (*HOST_ERRORS, OSError):
        return []


def real_name(unit: str) -> str:
    return REAL_NAMES.get(unit, unit)


def not_running(host: str, unit: str, unit_state: str, last_words: str = "") -> Finding:
    text = f"{real_name(unit)} does not run (its state is {unit_state})"
    fix = f"Run `{hardway('start', host, unit)}`."
    if last_words:
        text, fix = f"{text}: {last_words}", f"Read `{hardway('logs', host, unit)}`."
    return Finding(Topic.DAEMON, host, text, fix, OUR_NAMES.get(unit, unit))


def problems(layout: Layout, seen: HostUnits, facts: HostFacts | None = None) -> Iterator[Finding]:
    """Yield the problems that a host's unit states reveal. If `facts` is given, also check the processes."""
    host = seen.host.name
    if seen.is_down:
        yield Finding(Topic.HOST, host, f"the host is down ({seen.cause})", layout.host_fix)
    elif seen.is_unknown:
        text, fix = (
            f"the host could not be reached ({seen.cause})",
            f"If a fault was injected, run `{hardway('chaos undo')}`.",
        )
        if selected().made_by == "bare":  # `chaos` does not work there
            fix = f"Restart the hosts with `{hardway('down')}` and `{hardway('up')}`."
        if not layout.is_local:
            fix = f"Check that ssh can log in to {seen.host.machine}. The daemons there may work well."
        yield Finding(Topic.HOST, host, text, fix)
    for name, unit in seen.units.items():
        if unit.reserved and not unit.is_running:
            yield Finding(Topic.DAEMON, host, f"{real_name(name)} {RESERVED}", unit=name, fatal=False)
        elif not is_in_service(unit):
            yield _out_of_service(layout, seen.access, unit)
        elif facts is not None and unit.supervised and (finding := _idle(seen.access, facts, unit)):
            yield finding


def _out_of_service(layout: Layout, access: ClusterHost, unit: UnitStatus) -> Finding:
    last_words = ""
    if unit.supervised and (unit.failed or not unit.is_stopped):
        # In a crash loop, the next run may already have logged its startup messages.
        count = LINES_OF_A_START if unit.is_crashing else LAST_LINES
        last_words = last_complaint(log_end(access, unit.name), count)
    finding = not_running(access.host, unit.name, state_of(unit), last_words)
    if not layout.can_start_units:
        return replace(finding, fix=hardway("logs", access.host, unit.name))
    fix = "" if unit.supervised else layout.unsupervised_fix
    return replace(finding, fix=fix) if fix else finding


def _idle(access: ClusterHost, facts: HostFacts, unit: UnitStatus) -> Finding | None:
    """Return a finding if a running unit is paused or listens on no port.

    The unit's processes are identified by their session ID, because each unit runs in its own session.
    """
    host, name, ours = facts.host, unit.name, OUR_NAMES.get(unit.name, unit.name)
    processes = [each for each in facts.processes if each.session == unit.pid]
    if any(each.is_stopped and each.pid == unit.pid for each in processes):
        undo = "" if selected().made_by == "bare" else f"`{hardway('chaos undo')}`, or "
        fix = f"Run {undo}`{hardway('exec', host, '--', 'kill', '-CONT', unit.pid)}`."
        return Finding(Topic.DAEMON, host, f"{real_name(name)} is paused by a signal", fix, ours)
    is_silent = processes and not any(each.ports for each in processes)
    # The kernel truncates process names, and our daemons are named "python" until their imports finish.
    is_its_program = any(real_name(name).startswith(each.name) or "python" in each.name for each in processes)
    patience = SLOW_START if is_its_program else STARTING
    if name not in health.CHECKS or (unit.seconds or 0) < patience or not is_silent:
        return None
    if (process := process_of(access, unit)) and WITHOUT_PORTS.intersection(process.argv):
        return None
    text = f"{real_name(name)} listens on no port; its unit runs the program {processes[0].name}"
    fix = (
        f"Read `{hardway('logs', host, name)}`, and "
        f"`{hardway('exec', host, '--', 'systemctl', 'cat', name)}`."
    )
    return Finding(Topic.DAEMON, host, text, fix, name)
