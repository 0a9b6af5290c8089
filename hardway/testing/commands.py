"""`hardway api` and `hardway envtest`: the test API without pytest."""

from __future__ import annotations

import argparse
import os
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from types import FrameType

from hardway.testing import envtest
from hardway.testing.http import ApiError
from hardway.testing.plane.access import NotAvailable, start
from hardway.testing.plane.daemons import LEVELS

HELP = {
    "api": "run a Kubernetes API for tests, without a cluster and without root",
    "envtest": "print a folder for KUBEBUILDER_ASSETS, so that envtest suites run on Hardway",
}
LOOK = 0.2  # seconds between two checks of the parent process
ACCOUNT_SECONDS = 120.0  # until the controllers have made the first ServiceAccount


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="hardway")
    commands = parser.add_subparsers(required=True, metavar="command")
    api = commands.add_parser(
        "api",
        help=HELP["api"],
        description="Run a Kubernetes API on loopback and print its kubeconfig. It ends with Ctrl-C, "
        "SIGTERM or the process that started this command, and leaves nothing behind.",
    )
    api.add_argument("--level", choices=LEVELS, default=LEVELS[0], help="what runs (default: %(default)s)")
    api.add_argument("--port", type=int, default=0, help="port of 127.0.0.1 (default: any)")
    api.add_argument(
        "--ready-file", type=Path, help="write the kubeconfig to this file once the API is ready"
    )
    api.add_argument(
        "--install", type=Path, action="append", default=[], help="a manifest or a folder to apply first"
    )
    api.set_defaults(run=_api)
    commands.add_parser("envtest", help=HELP["envtest"]).set_defaults(run=_envtest)
    return parser


def _stop(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def _api(arguments: argparse.Namespace) -> int:
    parent = os.getppid()
    signal.signal(signal.SIGTERM, _stop)
    ready: Path | None = arguments.ready_file
    cluster = start(arguments.level, arguments.port)
    try:
        cluster.wait_account("default", ACCOUNT_SECONDS)
        if arguments.install:
            cluster.install(arguments.install)
        kubeconfig = cluster.kubeconfig.read_text()
        if ready is not None:
            _write_private(ready, kubeconfig)
        print(kubeconfig, flush=True)
        while os.getppid() == parent:
            time.sleep(LOOK)
    except KeyboardInterrupt:
        pass
    finally:
        if ready is not None:
            ready.unlink(missing_ok=True)
        cluster.close()
    return 0


def _write_private(path: Path, text: str) -> None:
    """Write a file atomically, so that waiting programs never see a part of it."""
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w") as file:
        file.write(text)
    draft.replace(path)


def _envtest(arguments: argparse.Namespace) -> int:
    print(envtest.prepare())
    return 0


def main(argv: Sequence[str]) -> int:
    """Run one of the two commands. Errors that a user can fix are printed in one line."""
    arguments = _parser().parse_args(argv)
    try:
        return int(arguments.run(arguments))
    except KeyboardInterrupt:
        return 130
    except (NotAvailable, ApiError, OSError, ValueError) as error:
        print(f"hardway: {error}", file=sys.stderr)
        return 1
