"""Commands for one host or one of its units: exec, shell, logs, kill, stop, start, restart."""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections.abc import Sequence

from componentbase import linux
from deploy.access.goals import tail
from deploy.commands.context import Command, Context
from deploy.hosts import staticpods
from deploy.plan.units import unit_names
from deploy.system import namespaces
from deploy.topology import ROUTER


def _enter(context: Context, command: Sequence[str]) -> int:
    """Run a command inside a host (`router`: the outer network namespace); return its exit code."""
    if context.arguments.host == ROUTER:
        descriptor = os.open(context.state.router_netns, os.O_RDONLY | os.O_CLOEXEC)
        linux.setns(descriptor, linux.CLONE_NEWNET)
        os.close(descriptor)
    else:
        namespaces.enter(context.control().pid())
        os.chdir("/")
    os.environ["PATH"] = namespaces.search_path()
    pid = os.fork()
    if pid == 0:
        try:
            os.execvp(command[0], list(command))
        except OSError as error:
            print(f"{command[0]}: {error.strerror}", file=sys.stderr)
            os._exit(127)
    for number in (signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, signal.SIG_IGN)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) & 0xFF


def execute(context: Context) -> int:
    command = context.arguments.command
    command = command[1:] if command[:1] == ["--"] else command
    if not command:
        raise ValueError("exec: a command is needed after `--`")
    return _enter(context, command)


def shell(context: Context) -> int:
    os.environ["PS1"] = f"[{context.arguments.host} \\W]\\$ "
    return _enter(
        context,
        [
            os.environ.get("SHELL", "/bin/sh"),
            *(["--norc"] if os.environ.get("SHELL", "").endswith("bash") else []),
        ],
    )


def logs(context: Context) -> int:
    host = context.host()
    static = staticpods.names(context.topology, host)
    path = context.state.log(host.name, context.arguments.unit)
    if context.arguments.unit in static:
        path = staticpods.log_of(context.state, host, context.arguments.unit) or path
    if context.arguments.follow:
        os.execvp("tail", ["tail", "-n", str(context.arguments.lines), "-F", str(path)])
    if not path.exists():
        known = ", ".join(("supervisor", *unit_names(context.topology, host), *static))
        raise ValueError(f"no log {path} (units of {host.name}: {known})")
    print("\n".join(tail(path, context.arguments.lines)))
    return 0


def signal_number(text: str) -> int:
    """The number of a signal given as TERM, SIGTERM or 15."""
    if text.isdigit():
        return int(text)
    name = text.upper() if text.upper().startswith("SIG") else f"SIG{text.upper()}"
    try:
        return int(signal.Signals[name])
    except KeyError:
        raise ValueError(f"no signal is called {text!r}") from None


def kill(context: Context) -> int:
    number = signal_number(context.arguments.signal)
    staticpods.refuse(context.topology, context.host(), context.arguments.unit)
    context.control().call("signal", unit=context.arguments.unit, signal=number)
    return 0


def stop(context: Context) -> int:
    staticpods.refuse(context.topology, context.host(), context.arguments.unit)
    context.control().stop(context.arguments.unit, signal_number(context.arguments.signal))
    return 0


def start(context: Context) -> int:
    staticpods.refuse(context.topology, context.host(), context.arguments.unit)
    context.control().call("start", unit=context.arguments.unit, fresh=context.arguments.fresh)
    return 0


def restart(context: Context) -> int:
    return stop(context) or start(context)


def _unit_command(
    commands: argparse._SubParsersAction[argparse.ArgumentParser], name: str, help_: str, run: Command
) -> argparse.ArgumentParser:
    parser = commands.add_parser(name, help=help_)
    parser.add_argument("host")
    parser.add_argument("unit")
    parser.set_defaults(run=run)
    return parser


def add_commands(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add the commands to a parser."""
    parser = commands.add_parser(
        "exec", help="run a command on a host (or in `router`): exec <host> -- command"
    )
    parser.add_argument("host")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    parser.set_defaults(run=execute)
    parser = commands.add_parser("shell", help="open a shell on a host (or in `router`)")
    parser.add_argument("host")
    parser.set_defaults(run=shell)
    parser = _unit_command(commands, "logs", "show the log of a unit", logs)
    parser.add_argument("-n", "--lines", type=int, default=50)
    parser.add_argument("-f", "--follow", action="store_true")
    parser = _unit_command(commands, "kill", "send a signal to a unit", kill)
    parser.add_argument("--signal", default="KILL", help="KILL (default), STOP, CONT, ...")
    parser = _unit_command(commands, "stop", "end a unit and keep it down", stop)
    parser.add_argument("--signal", default="TERM")
    parser = _unit_command(commands, "restart", "stop and start a unit", restart)
    parser.add_argument("--signal", default="TERM")
    _fresh(parser)
    _fresh(_unit_command(commands, "start", "start a stopped unit", start))


def _fresh(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--fresh", action="store_true", help="from the source on disk, in a new interpreter")
