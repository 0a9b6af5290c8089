"""Commands for one host or one of its units: exec, shell, logs, kill, stop, start."""

from __future__ import annotations

import argparse
import os
import shlex
import signal
from collections.abc import Sequence

from deploy import ROOT, systemd
from deploy.access import enter
from deploy.access.code import check_before_restart, start_from_disk
from deploy.access.control import HostDown
from deploy.access.goals import tail
from deploy.hosts import staticpods
from deploy.machines import plan
from deploy.machines.ssh import Remote, command_line
from deploy.systemd import services
from deploy.topology import ROUTER, Host
from hardway.cli.context import Context
from hardway.develop import schema
from hardway.labs import ownstate
from hardway.observe import logfiles, mergedlogs


def host_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", help="such as controller-0 or worker-1")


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
        "--fresh", action="store_true", help="in a new interpreter, even if no source changed"
    )


# -- in a local cluster ------------------------------------------------------------------------------------


def _enter(context: Context, command: Sequence[str], *, is_shell: bool = False) -> int:
    """Run a command inside a host (`router`: the outer network namespace); return its exit code."""
    _refuse_stopped_labs(context)
    if context.arguments.host == ROUTER:
        return enter.on_router(context.state, command, is_shell=is_shell)
    return enter.on_host(context.state, context.host().name, command, is_shell=is_shell)


def _refuse_stopped_labs(context: Context) -> None:
    """A reader of the labs who comes back after a reboot must not be led to `up`. Raises HostDown."""
    if not context.control().is_up() and (advice := ownstate.how_to_resume(context.state.root)):
        raise HostDown(f"host {context.arguments.host} is not up: {advice}")


def command_in(arguments: argparse.Namespace) -> Sequence[str]:
    """The command of `exec`. Raises ValueError."""
    command: Sequence[str] = arguments.command
    command = command[1:] if command[:1] == ["--"] else command
    if not command:
        raise ValueError("exec: a command is needed after `--`")
    return command


def execute(context: Context) -> int:
    return _enter(context, command_in(context.arguments))


def shell(context: Context) -> int:
    os.environ["PS1"] = f"[{context.arguments.host} \\W]\\$ "
    return _enter(
        context,
        [
            os.environ.get("SHELL", "/bin/sh"),
            *(["--norc"] if os.environ.get("SHELL", "").endswith("bash") else []),
        ],
        is_shell=True,
    )


def _local_unit(context: Context) -> str:
    """The named unit. It also has the name of the real daemon."""
    return services.resolve(context.arguments.unit, context.state.host(context.host().name) / "systemd")


def last_lines(context: Context, host: Host, unit: str, lines: int) -> list[str]:
    """The end of a unit's log, in a local cluster or on a machine. Raises OSError, MachineError."""
    if context.topology.is_bare:
        found = logfiles.sources(context.topology, context.state, host, [unit])
        return [line.text for line in mergedlogs.MergedLogs(found, None, print).past(lines)]
    if context.topology.on_machines:
        return Remote(host).run(f"tail -n {lines} /var/log/{unit}.log")[1].splitlines()
    return list(tail(logfiles.path_of(context.topology, context.state, host, unit), lines))


def logs(context: Context) -> int:
    host = context.host()
    path = logfiles.path_of(context.topology, context.state, host, _local_unit(context))
    if context.arguments.follow:
        os.execvp("tail", ["tail", "-n", str(context.arguments.lines), "-F", str(path)])
    if not path.exists():
        known = ", ".join(logfiles.units_of(context.topology, host))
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
    staticpods.refuse(context.topology, context.host(), _local_unit(context))
    context.control().call("signal", unit=_local_unit(context), signal=number)
    return 0


def stop(context: Context) -> int:
    staticpods.refuse(context.topology, context.host(), _local_unit(context))
    context.control().stop(_local_unit(context), signal_number(context.arguments.signal))
    return 0


def start(context: Context) -> int:
    staticpods.refuse(context.topology, context.host(), _local_unit(context))
    schema.refresh_checkout(ROOT)
    check_before_restart(context.control(), _local_unit(context))
    start_from_disk(context.control(), _local_unit(context), fresh=context.arguments.fresh)
    return 0


# -- on machines -------------------------------------------------------------------------------------------


def _over_ssh(context: Context, command: str, *, terminal: bool = False) -> int:
    """Become `ssh`, so that input, output, signals and the exit code are those of the command."""
    words = command_line(context.host(), command, terminal=terminal)
    os.execvp(words[0], words)


def _unit(context: Context) -> str:
    """The named unit. Raises ValueError if its host has none of this name."""
    names = [unit.name for unit in plan.units(context.topology, context.host())]
    unit = {real: ours for ours, real in systemd.REAL_NAMES.items()}.get(
        context.arguments.unit, context.arguments.unit
    )
    if unit not in names:
        raise ValueError(
            f"{context.host().name} has no unit {context.arguments.unit!r} (there are {', '.join(names)})"
        )
    return str(unit)


def execute_on_machines(context: Context) -> int:
    return _over_ssh(context, shlex.join(command_in(context.arguments)))


def shell_on_machines(context: Context) -> int:
    return _over_ssh(context, "exec ${SHELL:-/bin/sh}", terminal=True)


def logs_on_machines(context: Context) -> int:
    follow = "-F" if context.arguments.follow else ""
    return _over_ssh(context, f"tail -n {context.arguments.lines} {follow} /var/log/{_unit(context)}.log")


def systemctl(context: Context) -> int:
    """`start`, `stop` and `restart`, which systemd knows by the same names."""
    return _over_ssh(context, f"systemctl {context.arguments.verb} {_unit(context)}")


def kill_on_machines(context: Context) -> int:
    number = shlex.quote(context.arguments.signal)
    return _over_ssh(context, f"systemctl kill --kill-who=main --signal={number} {_unit(context)}")
