"""`hardway api`, `hardway envtest` and `hardway explore`, which use the test API server without pytest."""

from __future__ import annotations

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import BinaryIO

from apimachinery.userfiles.outputs import ForeignFile, Output
from componentbase import failures, interrupts, pipes
from componentbase.forwarder import Forwarder
from hardway import isolation
from hardway.testing import envtest, waiting
from hardway.testing.controlplane.access import NotAvailable
from hardway.testing.controlplane.files import CLUSTER_NAME, LEVELS, NODES, node_count
from hardway.testing.exploring.plan import DEFAULT_KINDS, KINDS
from hardway.testing.http import ApiError
from hardway.testing.launch import start
from hardway.testing.summaries import HELP
from pki import exported

POLL_INTERVAL = 0.2  # seconds between two checks of the parent process
ACCOUNT_SECONDS = 120.0  # the timeout for the controllers to create the first ServiceAccount


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="hardway")
    commands = parser.add_subparsers(required=True, metavar="command")
    api = commands.add_parser(
        "api",
        help=HELP["api"],
        usage="%(prog)s [options] [-- COMMAND...]",
        description="Run a Kubernetes API on loopback and print its kubeconfig. It stops with Ctrl-C, "
        "SIGTERM or the process that started this command, and leaves nothing behind. If a COMMAND is "
        "given, it runs with KUBECONFIG and HARDWAY_FAULTS set, and the API stops when it exits.",
    )
    _api_options(api)
    commands.add_parser(
        "envtest",
        help=HELP["envtest"],
        usage="%(prog)s [-- COMMAND...]",
        description="Print a folder for KUBEBUILDER_ASSETS. If a COMMAND is given, run it with "
        "KUBEBUILDER_ASSETS and HARDWAY_FAULTS set. HARDWAY_FAULTS is the URL at which it can "
        "inject faults.",
    ).set_defaults(run=_envtest)
    _explore_options(
        commands.add_parser(
            "explore",
            help=HELP["explore"],
            usage="%(prog)s SCENARIO [options] -- COMMAND...",
            description="Run an operator through a scenario, once for each fault at each write and step. "
            "The exit code is 0 if nothing is found, 1 for findings, and 2 if the result is inconclusive.",
        )
    )
    return parser


def _api_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--level", choices=LEVELS, default=LEVELS[0], help="which components to run (default: %(default)s)")
    add(
        "--nodes",
        type=node_count,
        default=NODES,
        help="number of simulated nodes at level nodes (default: %(default)s)",
    )
    add("--kubernetes-version", default="", metavar="VERSION", help="an older version to emulate")
    add("--port", type=int, default=0, help="port on 127.0.0.1 (default: any free port)")
    add("--ready-file", type=Path, help="write the kubeconfig to this file once the API is ready")
    add("--install", type=Path, action="append", default=[], help="a manifest or a folder to apply first")
    parser.set_defaults(run=_api)


def _explore_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("scenario", type=Path, metavar="SCENARIO", help="a YAML file with steps")
    add("--budget", type=int, default=100, help="maximum number of faults to try (default: %(default)s)")
    add(
        "--seed",
        type=int,
        default=0,
        help="seed that selects the faults if they exceed the budget (default: %(default)s)",
    )
    add("--faults", default=",".join(DEFAULT_KINDS), help=f"any of {','.join(KINDS)} (default: %(default)s)")
    add("--only", default="", metavar="TRIAL", help="run only this trial")
    add("--stop", action="store_true", help="stop at the first finding")
    add("--junit", type=Path, metavar="FILE", help="also write the results to this file as JUnit XML")
    add("--roles", action="store_true", help="print the minimal RBAC roles that the operator needed")
    parser.set_defaults(run=_explore)


def _api(arguments: argparse.Namespace) -> int:
    parent = os.getppid()
    ready: Path | None = arguments.ready_file
    if ready is not None:
        READY_FILE.check(ready)
    cluster = start(
        arguments.level, arguments.port, nodes=arguments.nodes, version=arguments.kubernetes_version
    )
    cleanup = contextlib.ExitStack()
    cleanup.callback(cluster.close)
    try:
        cluster.wait_account("default", ACCOUNT_SECONDS)
        if arguments.install:
            cluster.install(arguments.install)
        kubeconfig = cluster.kubeconfig.read_text()
        if ready is not None:
            cleanup.enter_context(_ready_file(ready, kubeconfig))
        if arguments.command:
            code = _run(arguments.command, {}, cluster.kubeconfig)
            waiting.check()
            return code
        print(kubeconfig, flush=True)
        while os.getppid() == parent:
            waiting.check()
            time.sleep(POLL_INTERVAL)
    except KeyboardInterrupt:
        if arguments.command:
            raise
    finally:
        cleanup.close()
    return 0


def _is_test_kubeconfig(file: BinaryIO) -> bool:
    """Return True if the file is a kubeconfig that has no cluster other than a test API."""
    try:
        return list(exported.entries(exported.read(Path(file.name)), "cluster")) == [CLUSTER_NAME]
    except ValueError:
        return False


READY_FILE = Output("a kubeconfig of `hardway api`", _is_test_kubeconfig)


@contextlib.contextmanager
def _ready_file(path: Path, kubeconfig: str) -> Iterator[None]:
    """Write the kubeconfig for the block. Afterwards delete it, unless it has become a file of the user's."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with READY_FILE.replacing(path) as file:
        file.write(kubeconfig.encode())
    try:
        yield
    finally:
        with contextlib.suppress(ForeignFile):
            READY_FILE.check(path)
            path.unlink(missing_ok=True)


def _envtest(arguments: argparse.Namespace) -> int:
    folder = envtest.prepare()
    if not arguments.command:
        print(folder)
        return 0
    with tempfile.NamedTemporaryFile("r", prefix="hardway-envtest-") as errors:
        try:
            return _run(
                arguments.command, {**envtest.environment(folder), envtest.ERROR_LOG_VARIABLE: errors.name}
            )
        finally:
            sys.stderr.write(errors.read())


def _run(command: list[str], settings: dict[str, str], kubeconfig: Path | None = None) -> int:
    """Run a test suite's command with a fault proxy available, and return its exit code.

    The command finds no other cluster than that of `kubeconfig`.
    Raises ApiError if the suite passed but one of its faults never matched a request.
    """
    from hardway.testing.faults.control import Proxy

    with contextlib.closing(Proxy()) as proxy, isolation.only(kubeconfig):
        environment = {**os.environ, **settings, "HARDWAY_FAULTS": proxy.url}
        with Forwarder() as forwarder:
            code = forwarder.wait(subprocess.Popen(command, env=environment))
        if code == 0:
            proxy.call("GET", f"{proxy.url}/unmatched")
    return code


def _explore(arguments: argparse.Namespace) -> int:
    from hardway.testing.exploring import command

    with isolation.only():
        return command.run(arguments)


def main(argv: Sequence[str]) -> int:
    """Run one of the commands. Errors that a user can fix are printed without a traceback."""
    return pipes.quietly(lambda: _main(argv))


def _main(argv: Sequence[str]) -> int:
    parser, split = _parser(), [*argv, "--"].index("--")
    if argv[0] == "explore" and not argv[split + 1 :] and not {"-h", "--help"} & set(argv):
        parser.error(
            "explore needs the operator's command after --: hardway explore scenario.yaml -- ./operator"
        )
    arguments = parser.parse_args(argv[:split])
    arguments.command = list(argv[split + 1 :])
    try:
        with interrupts.on_stop_signals():
            return int(arguments.run(arguments))
    except KeyboardInterrupt:
        return 130
    except Exception as error:
        message = failures.explain(error, (NotAvailable, ApiError, waiting.Died, OSError, ValueError))
        if message is None or pipes.is_closed_output(error):
            raise
        print(f"hardway: {message}", file=sys.stderr)
        return 1
