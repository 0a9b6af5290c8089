"""Implements `systemctl` on a simulated host, with the common commands and options of systemctl(1).

It starts and stops units through the host's supervisor, over the socket at /run/hardway/init.sock. Enabling a
unit creates a link in multi-user.target.wants, as with systemd. Other commands and options are rejected with
an error that names them.
"""

from __future__ import annotations

import argparse
import json
import signal
import socket
import sys
from collections.abc import Callable, Sequence
from fnmatch import fnmatch
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from apimachinery import columns
from deploy.access import code
from deploy.access.control import Control, HostDown, Refused
from deploy.plan.state import INIT_SOCKET
from deploy.system import polling
from deploy.system.importcheck import BrokenCode
from deploy.systemd import DIRECTORY, WANTS, is_name, journalctl, services
from deploy.systemd.show import Service

STOP_TIMEOUT = 90.0
RESPONSE_TIMEOUT = 60.0
POLL = 0.05


class RetryingControl(Control):
    """A supervisor client that retries unanswered commands, which is safe because all are idempotent."""

    def call(self, command: str, **arguments: Any) -> dict[str, Any]:
        """Send a command, retrying for up to RESPONSE_TIMEOUT seconds. Raises HostDown or Refused."""
        return polling.retry(partial(super().call, command, **arguments), HostDown, RESPONSE_TIMEOUT, POLL)


class UsageError(ValueError):
    """The systemctl command line is invalid or unsupported, or the command failed."""


def _unit(text: str) -> str:
    name = text.removesuffix(".service")
    if not is_name(name):
        raise UsageError(f"{text}: not a valid service name")
    return services.resolve(name)


def _states(control: Control) -> dict[str, dict[str, Any]]:
    units: dict[str, dict[str, Any]] = control.call("status")["units"]
    return units


def start(control: Control, name: str) -> None:
    """Start a service unless it is running. For a `oneshot` service, wait until it has exited."""
    control.call("start", unit=name)
    if _states(control)[name].get("type") == "oneshot":
        _wait_stopped(control, name)
        if _states(control)[name]["failed"]:
            raise UsageError(f"Job for {name}.service failed. See `journalctl -u {name}`.")


def _with_dependents(control: Control, name: str) -> list[str]:
    """Return a service followed by all running services that require it, directly or indirectly."""
    found, lives = [name], _states(control)
    for each in found:  # the list grows during the loop
        requiring = (other for other, life in lives.items() if each in life.get("requires", ()))
        found += [other for other in requiring if other not in found and lives[other]["state"] != "stopped"]
    return found


def stop(control: Control, name: str) -> None:
    """Stop a service and those that require it, and wait until they have exited."""
    if name not in _states(control) and Service(name, {}).exists:
        return
    for each in reversed(_with_dependents(control, name)):
        control.call("stop", unit=each)
        _wait_stopped(control, each)


def reset_failed(control: Control, name: str) -> None:
    """Clear a service's failed state."""
    if _states(control).get(name, {}).get("failed"):
        control.call("reset", unit=name)


def _wait_stopped(control: Control, name: str) -> None:
    if not polling.wait(lambda: _states(control)[name]["state"] == "stopped", STOP_TIMEOUT, POLL):
        raise UsageError(f"{name}.service did not stop in {STOP_TIMEOUT:.0f} s")


def restart(control: Control, name: str) -> None:
    """Stop a service if it is running, and then start it. Services that require it are restarted too."""
    names = _with_dependents(control, name)
    for restarted in names:
        code.check_before_restart(control, restarted)
    if name in _states(control):
        stop(control, name)
    for each in names:
        start(control, each)


def enable(control: Control, name: str) -> None:
    """Enable a service, so that it starts whenever the host boots."""
    file, link = Path(DIRECTORY) / f"{name}.service", Path(WANTS) / f"{name}.service"
    if not file.exists():
        raise UsageError(f"Unit file {name}.service does not exist.")
    link.parent.mkdir(exist_ok=True)
    if not link.is_symlink():
        link.symlink_to(file)
        print(f"Created symlink {link} -> {file}.")


def disable(control: Control, name: str) -> None:
    """Disable a service, so that it no longer starts when the host boots."""
    link = Path(WANTS) / f"{name}.service"
    if link.is_symlink():
        link.unlink()
        print(f"Removed {link}.")


def try_restart(control: Control, name: str) -> None:
    """Restart a service if it is running."""
    if _states(control).get(name, {}).get("state", "stopped") != "stopped":
        restart(control, name)


VERBS: dict[str, Callable[[Control, str], None]] = {
    "start": start,
    "stop": stop,
    "restart": restart,
    "try-restart": try_restart,
    "reload-or-restart": restart,
    "enable": enable,
    "disable": disable,
    "reset-failed": reset_failed,
}


def _say(asked: argparse.Namespace, *lines: str) -> None:
    if lines and not asked.quiet:
        print(*lines, sep="\n")


def is_active(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print the state of each unit. Returns 0 if any unit is active, or 3 otherwise."""
    _say(asked, *(unit.states[0] for unit in units))
    return 0 if any(unit.states[0] == "active" for unit in units) else 3


def is_failed(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print the state of each unit. Returns 0 if any unit has failed, or 1 otherwise."""
    is_active(units, asked)
    return 0 if any(unit.states[0] == "failed" for unit in units) else 1


def is_enabled(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print whether each unit is enabled. Returns 0 if any unit is."""
    words = [unit.enabled if unit.exists else "not-found" for unit in units]
    _say(asked, *words)
    return 0 if "enabled" in words else 4 if "not-found" in words else 1


def status(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print each unit's status and last log lines. Returns 0 if all units are active, or 3 otherwise."""
    for number, unit in enumerate(units):
        if not unit.exists:
            print(f"Unit {unit.name}.service could not be found.")
            continue
        lines = journalctl.last(unit.name, max(0, asked.lines))
        print(*[""][:number], *unit.status(), *([""] if lines else []), *lines, sep="\n")
    return 0 if all(unit.states[0] == "active" for unit in units) else 3


def cat(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print each unit's service file and drop-ins."""
    for unit in units:
        if not unit.files:
            raise UsageError(f"No files found for {unit.name}.service.")
        for path in unit.files:
            print(f"# {path}\n{path.read_text(errors='replace')}")
    return 0


def properties(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print properties of each unit, with an empty line between units."""
    for number, unit in enumerate(units):
        if number:
            print()
        known = unit.properties()
        for name in ",".join(asked.property or known).split(","):
            if name not in known:
                raise UsageError(
                    f"property {name} is not supported on a simulated host (supported: {', '.join(known)})"
                )
            print(known[name] if asked.value else f"{name}={known[name]}")
    return 0


def list_units(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print a table of the units. Inactive units are only shown with `--all` or `--state`."""
    states = set(",".join([*asked.state, *(["failed"] if asked.failed else [])]).split(",")) - {""}
    rows = [
        (
            f"{unit.name}.service",
            "loaded",
            *unit.states,
            " ".join([unit.description, *(f"({n})" for n in unit.names[1:])]),
        )
        for unit in units
        if unit.exists
        and (states & {"loaded", *unit.states} if states else asked.all or unit.states[0] != "inactive")
    ]
    return _list(asked, ("UNIT", "LOAD", "ACTIVE", "SUB", "DESCRIPTION"), rows, "loaded units")


def list_files(units: Sequence[Service], asked: argparse.Namespace) -> int:
    """Print a line for each service file and each alias."""
    rows: list[tuple[str, ...]] = [
        (name, "alias" if number else unit.enabled)
        for unit in units
        if unit.files
        for number, name in enumerate(unit.names)
    ]
    chosen = [row for row in sorted(rows) if not asked.state or row[1] in ",".join(asked.state).split(",")]
    return _list(asked, ("UNIT FILE", "STATE"), chosen, "unit files")


def _list(
    asked: argparse.Namespace, head: tuple[str, ...], rows: Sequence[tuple[str, ...]], what: str
) -> int:
    rows = rows if "service" in asked.type.split(",") else []
    lines = columns.table(head, rows, gap=1).split("\n")
    for line in lines[1:] if asked.no_legend else [*lines, "", f"{len(rows)} {what} listed."]:
        print(line)
    return 0


QUESTIONS: dict[str, Callable[[Sequence[Service], argparse.Namespace], int]] = {
    "status": status,
    "cat": cat,
    "show": properties,
    "is-active": is_active,
    "is-enabled": is_enabled,
    "is-failed": is_failed,
    "list-units": list_units,
    "list-unit-files": list_files,
}
COMMANDS = (*VERBS, *QUESTIONS, "kill", "daemon-reload", "daemon-reexec")


class Parser(argparse.ArgumentParser):
    """An argument parser that raises UsageError instead of exiting."""

    def error(self, message: str) -> NoReturn:
        raise UsageError(message)


def _parse(argv: Sequence[str]) -> argparse.Namespace:
    parser = Parser(prog="systemctl", description=f"Commands: {', '.join(COMMANDS)}.", allow_abbrev=False)
    parser.add_argument("words", nargs="*", metavar="COMMAND UNIT")
    parser.add_argument("-n", "--lines", type=int, default=10)
    parser.add_argument("-t", "--type", default="service")
    parser.add_argument("-s", "--signal", default="TERM")
    parser.add_argument("--kill-whom", "--kill-who", choices=["main"], help="the only supported value")
    parser.add_argument("-p", "--property", action="append")
    parser.add_argument("--state", action="append", default=[])
    for names in ("--now", "-q --quiet", "-a --all", "--failed", "--value", "--no-legend"):
        parser.add_argument(*names.split(), action="store_true")
    for names in ("--no-pager", "-l --full", "--plain", "--system"):
        parser.add_argument(*names.split(), action="store_true", help="accepted, but ignored")
    asked, unknown = parser.parse_known_intermixed_args(argv)
    asked.command, *asked.names = [*asked.words, *(one for one in unknown if one[:1] != "-")] or [
        "list-units"
    ]
    if asked.command not in COMMANDS:
        raise UsageError(
            f"command {asked.command} is not supported on a simulated host (supported: {', '.join(COMMANDS)})"
        )
    unknown = [word for word in unknown if word.startswith("-")]
    if unknown or (asked.now and asked.command not in ("enable", "disable")):
        raise UsageError(
            f"option {(*unknown, '--now')[0]} of {asked.command} is not supported on a simulated host"
        )
    return asked


def _named(control: Control, names: Sequence[str]) -> list[Service]:
    """Return the services that match these names or glob patterns."""
    lives = _states(control)
    known = sorted({*lives, *(path.stem for path in Path(DIRECTORY).glob("*.service"))})
    found: list[str] = []
    for name in names:
        if set(name) & set("*?["):
            found += [one for one in known if any(fnmatch(each, name) for each in Service(one, {}).names)]
        else:
            found.append(_unit(name))
    return [Service(name, lives.get(name, {})) for name in found]


def _signal(text: str) -> int:
    try:
        return (
            signal.Signals(int(text)) if text.isdigit() else signal.Signals[f"SIG{text.removeprefix('SIG')}"]
        )
    except KeyError, ValueError:
        raise UsageError(f"unknown signal {text!r}") from None


def run(control: Control, argv: Sequence[str]) -> int:
    """Run systemctl with these arguments. Raises UsageError, HostDown, Refused or OSError."""
    asked = _parse(argv)
    command = asked.command
    if command in ("daemon-reload", "daemon-reexec"):
        control.call("reload")
        return 0
    if not asked.names and command not in ("status", "list-units", "list-unit-files", "reset-failed"):
        raise UsageError(f"{command}: a service name is required")
    units = _named(control, asked.names or ["*"])
    for unit in units:
        if unit.has_changed and command in ("start", "restart", "status", "cat"):
            warning = f"the files of {unit.name}.service changed on disk. Run `systemctl daemon-reload`"
            print(f"Warning: {warning}.", file=sys.stderr)
    if command in QUESTIONS:
        return QUESTIONS[command](units, asked)
    for unit in units:
        if command == "kill":
            control.call("signal", unit=unit.name, signal=_signal(asked.signal))
        else:
            VERBS[command](control, unit.name)
        if asked.now:
            (start if command == "enable" else stop)(control, unit.name)
    return 0


def main() -> int:
    """Run systemctl with this process's arguments, and return the exit code."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        return run(RetryingControl(socket.gethostname(), Path(INIT_SOCKET)), sys.argv[1:])
    except (UsageError, BrokenCode, HostDown, Refused, OSError, json.JSONDecodeError) as error:
        print(f"systemctl: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
