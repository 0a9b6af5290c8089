"""Commands for one host or one of its units: exec, shell, logs, kill, stop, start."""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
from collections.abc import Iterator, Sequence

from deploy import ROOT
from deploy.access.control import HostDown
from deploy.access.host import ClusterHost
from hardway.cli.context import Context
from hardway.develop import schema
from hardway.labs import ownstate


def host_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", help="a host, such as controller-0 or worker-1")


def exec_options(parser: argparse.ArgumentParser) -> None:
    host_options(parser)
    parser.add_argument("command", nargs=argparse.REMAINDER, help="a program and its arguments")


def _unit_options(parser: argparse.ArgumentParser) -> None:
    host_options(parser)
    parser.add_argument("unit", help="a daemon of that host, such as scheduler or kubelet")


def kill_options(parser: argparse.ArgumentParser) -> None:
    _unit_options(parser)
    parser.add_argument("--signal", default="KILL", help="KILL (default), STOP, CONT, ...")


def stop_options(parser: argparse.ArgumentParser) -> None:
    _unit_options(parser)
    parser.add_argument("--signal", default="TERM", help="the signal that stops it (default: %(default)s)")


def start_options(parser: argparse.ArgumentParser) -> None:
    _unit_options(parser)
    fresh_option(parser)


def fresh_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--fresh",
        action="store_true",
        help="start it in a new interpreter, even if no source file has changed",
    )


def command_in(arguments: argparse.Namespace) -> Sequence[str]:
    """Return the command that `hardway exec` should run. Raises ValueError if none was given."""
    command: Sequence[str] = arguments.command
    command = command[1:] if command[:1] == ["--"] else command
    if not command:
        raise ValueError("exec: a command is needed after `--`")
    return command


def signal_number(text: str) -> int:
    """Parse a signal given as TERM, SIGTERM or 15, and return its number. Raises ValueError if unknown."""
    if text.isascii() and text.isdigit() and int(text) < signal.NSIG:
        return int(text)
    name = text.upper().removeprefix("SIG")
    real_time = {
        f"RTMIN+{offset}": signal.SIGRTMIN + offset for offset in range(signal.NSIG - signal.SIGRTMIN)
    }
    try:
        return real_time.get(name) or int(signal.Signals[f"SIG{name}"])
    except KeyError:
        raise ValueError(f"unknown signal {text!r}") from None


def named_unit(context: Context) -> tuple[ClusterHost, str]:
    """Return the host given on the command line, and the name that the given unit has on that host.

    Raises ValueError.
    """
    host = context.access()
    return host, host.unit_name(context.arguments.unit)


@contextlib.contextmanager
def _with_lab_advice(context: Context) -> Iterator[None]:
    """Add advice on resuming the labs to a HostDown error, if the stopped cluster belongs to the labs.

    A reader who returns to the labs after a reboot must not be told to run `hardway up`.
    """
    try:
        yield
    except HostDown:
        if advice := ownstate.how_to_resume(context.state.root):
            raise HostDown(f"host {context.arguments.host} is not up: {advice}") from None
        raise


def execute(context: Context) -> int:
    command = command_in(context.arguments)
    with _with_lab_advice(context):
        return context.access().execute(command)


def shell(context: Context) -> int:
    with _with_lab_advice(context):
        return context.access().shell()


def logs(context: Context) -> int:
    host, unit = named_unit(context)
    count = context.arguments.lines
    if context.arguments.follow:
        (source,) = host.log_sources([unit])
        words = source.command(["tail", "-n", str(count), "-F", source.paths[unit]])
        os.execvp(words[0], words)
    lines = host.log_tail(unit, count)
    if not lines and not _has_unit(host, unit):
        raise ValueError(f"no log of {unit} (units on {host.host}: {', '.join(host.log_names())})")
    print("\n".join(lines or ["(empty)"]))
    return 0


def _has_unit(host: ClusterHost, unit: str) -> bool:
    try:
        return unit in host.units()
    except HostDown:
        return False


def kill(context: Context) -> int:
    number = signal_number(context.arguments.signal)
    host, unit = named_unit(context)
    host.signal(unit, number)
    return 0


def stop(context: Context) -> int:
    number = signal_number(context.arguments.signal)
    host, unit = named_unit(context)
    host.stop_unit(unit, number)
    return 0


def start(context: Context) -> int:
    host, unit = named_unit(context)
    if host.runs_local_sources:
        schema.refresh_checkout(ROOT)
        host.check_code(unit)
    host.start_unit(unit, fresh=context.arguments.fresh)
    return 0
