"""Checks that the reader's daemons are running, and explains why if they are not."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from deploy import systemd
from deploy.access.host import HOST_ERRORS
from deploy.systemd import services
from deploy.topology import Host
from hardway.labs import commandlines, ownstate
from hardway.labs.check.crashes import has_died, last_words
from hardway.labs.check.verdict import Observations, Problem, on
from hardway.labs.check.work import Work


def restart(host: Host, unit: str) -> str:
    return on(host.name, f"systemctl daemon-reload; systemctl restart {unit}")


def is_enabled(work: Work, host: Host, unit: str) -> bool:
    return work.file(host, f"{systemd.WANTS}/{unit}.service").is_symlink()


def daemon(work: Work, unit: str, only: str = "") -> Observations:
    """Check that a daemon is running on its hosts, and is enabled so that it starts after a reboot."""
    for host in work.hosts_of(unit, only):
        if problem := not_running(work, host, unit):
            yield problem
        elif not is_enabled(work, host, unit):
            text = f"{host.name}: {unit} is not enabled, so it will not start after a reboot"
            yield Problem(text, f"Type {on(host.name, f'systemctl enable {unit}')}")
        else:
            yield None


def not_running(work: Work, host: Host, unit: str) -> Problem | None:
    """Return a Problem that explains why a daemon is not running on a host, or None if it is running."""
    state, name = work.access(host).units().get(unit), f"{host.name}: {unit}"
    if state and state.is_running and _has_a_socket(work.file(host, f"/proc/{state.pid}")):
        return None
    if state and has_died(state):
        text = f"{name} has exited ({state.last_exit}). {last_words(work.plan.state, host.name, unit)}"
        # If the process is starting again, the reader may already have fixed the cause of its earlier exits.
        may_pass = state.is_running
        fix = f"Remove the cause, then type {restart(host, unit)}"
        return Problem(text, fix, may_pass=may_pass, unit=unit)
    if state and not state.is_stopped:
        text = f"{name} has not finished starting. {last_words(work.plan.state, host.name, unit)}"
        return Problem(text, may_pass=True, unit=unit)
    if work.plan.state.log(host.name, unit).exists():
        return Problem(f"{name} is stopped", f"Type {restart(host, unit)}", away=unit)
    return Problem(f"{name} has never been started", "Paste its block again", is_absent=True)


def _has_a_socket(process: Path) -> bool:
    """Return True if the process with this /proc directory has an open TCP socket.

    A daemon with invalid flags or files exits before it opens one.
    """
    sockets: set[str] = set()
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):
            rows = (process / "net" / table).read_text().splitlines()[1:]
            sockets.update(f"socket:[{row.split()[9]}]" for row in rows)  # this column is the inode
    for descriptor in process.glob("fd/*"):
        with contextlib.suppress(OSError):
            if str(descriptor.readlink()) in sockets:
                return True
    return False


def arguments(work: Work, host: Host, unit: str) -> tuple[str, ...]:
    """Return a daemon's command-line arguments, or () if it is not running or `hardway up` started it."""
    state = work.access(host).units().get(unit)
    if not state or not state.pid or ownstate.is_made_by_up(work.plan.state.root):
        return ()
    try:
        return commandlines.running(work.access(host).root, state.pid)
    except OSError:
        return ()


def differences(work: Work, name: str, only: str = "") -> Iterator[str]:
    """Yield a hint for each host where the daemon's service file is correct but its running flags differ."""
    for host in work.hosts_of(name, only):
        file = work.file(host, f"{systemd.DIRECTORY}/{name}.service")
        running = arguments(work, host, name)
        if (
            not running
            or not file.exists()
            or file.read_text(errors="replace") != services.lab_service_file(name)
        ):
            continue
        unit = next(unit for unit in work.plan.units(host) if unit.name == name)
        if difference := commandlines.difference(commandlines.wanted(unit), running):
            cause = "Its service file is correct, but new flags take effect only after a restart"
            yield f"{host.name}: {name} {difference}. {cause}: {restart(host, name)}"


def out_of_service(work: Work) -> Iterator[str]:
    """Yield a message for each host that is down, and each daemon that crashed or is enabled but stopped."""
    for host in work.plan.topology.hosts:
        try:
            for unit, state in work.access(host).units().items():
                is_stopped = state.is_stopped and is_enabled(work, host, unit)
                if (is_stopped or has_died(state)) and (problem := not_running(work, host, unit)):
                    yield problem.text
        except HOST_ERRORS as error:
            yield str(error)
