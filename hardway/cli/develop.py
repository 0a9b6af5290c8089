"""`hardway restart` and `hardway debug`, for developers who are changing a daemon's code."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Iterator

from deploy.advice import hardway
from deploy.bringup.plan import Plan
from hardway.cli import hosts
from hardway.cli.context import Context
from hardway.develop import debug as debugging
from hardway.develop.restart import Restart

DEBUGPY_PORT = 5678  # the default port in editors


def restart_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "host", nargs="?", help="restart it only on this host (default: on all hosts, one at a time)"
    )
    parser.add_argument("unit", help="the daemon, such as scheduler, kubelet or clusterdns")
    parser.add_argument("--watch", action="store_true", help="restart again whenever its code is saved")
    parser.add_argument("--signal", default="TERM", help="the signal that stops it (default: %(default)s)")
    hosts.fresh_option(parser)


def restart(context: Context) -> int:
    arguments = context.arguments
    if not context.access(context.topology.hosts[0]).runs_local_sources:
        return _restart_installed(context)
    work = Restart(
        Plan(context.topology, context.state),
        arguments.unit,
        host=context.host() if arguments.host else None,
        stop_signal=hosts.signal_number(arguments.signal),
        fresh=arguments.fresh,
    )
    if not arguments.watch:
        work.run()
        return 0
    with contextlib.suppress(KeyboardInterrupt):
        work.watch(lambda: _locked_plan(context))
    return 0


@contextlib.contextmanager
def _locked_plan(context: Context) -> Iterator[Plan]:
    with context.locked() as current:
        yield Plan(current.topology, current.state)


def _restart_installed(context: Context) -> int:
    if context.arguments.watch or not context.arguments.host:
        raise ValueError(
            f"restart: machines have their own copy of the code, which only `{hardway('up')}` updates; "
            "specify a host and a unit, and omit --watch"
        )
    host, unit = hosts.named_unit(context)
    host.restart_unit(unit, hosts.signal_number(context.arguments.signal))
    return 0


def debug_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "host", nargs="?", help="the host to run it on (default: the first host with this daemon)"
    )
    parser.add_argument("unit", help="the daemon, such as scheduler, apiserver or kubelet")
    parser.add_argument(
        "--debugpy", action="store_true", help="wait for an editor to attach, instead of using pdb"
    )
    parser.add_argument("--port", type=int, help=f"for --debugpy: the port on 127.0.0.1 ({DEBUGPY_PORT})")


def debug(context: Context) -> int:
    arguments = context.arguments
    port = DEBUGPY_PORT if arguments.debugpy else 0
    if arguments.port is not None:
        if not arguments.debugpy or not 0 < arguments.port < 65536:
            raise ValueError("--port: requires --debugpy, and must be from 1 to 65535")
        port = arguments.port
    host = context.host() if arguments.host else None
    return debugging.run(Plan(context.topology, context.state), arguments.unit, host, port)
