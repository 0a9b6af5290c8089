"""The command line of `etcdutl`. As in the real one, a flag may stand before its command."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from etcdlite.tools import commands, options
from etcdlite.tools.restore import Layout
from etcdlite.version import API_VERSION, SERVER_VERSION

_USAGE = """etcdutl snapshot restore FILE [--data-dir DIR] [flags]
       etcdutl snapshot status FILE [-w table]
       etcdutl version"""


def main(argv: Sequence[str]) -> int:
    """Run one command. Returns the exit status."""
    parser = argparse.ArgumentParser(prog="etcdutl", usage=_USAGE, allow_abbrev=False)
    parser.add_argument("words", nargs="*", help=argparse.SUPPRESS)
    parser.add_argument("--timeout", help=argparse.SUPPRESS)  # of a lock that we do not need
    options.declare_restore(parser)
    options.declare_status(parser)
    given, unknown = parser.parse_known_intermixed_args(argv)
    if unknown:
        return _fail(f"unknown flag: {unknown[0].partition('=')[0]}")
    try:
        return _run(parser, given)
    except commands.FAILURES as error:
        return _fail(str(error))


def _run(parser: argparse.ArgumentParser, given: argparse.Namespace) -> int:
    match given.words:
        case ["snapshot", "restore", snapshot]:
            commands.restore_snapshot(Path(snapshot), given, Layout.ETCD)
        case ["snapshot", "status", snapshot]:
            commands.print_status(Path(snapshot), given.write_out)
        case ["snapshot", "restore" | "status" as action, *_]:
            return _fail(f"snapshot {action} requires exactly one argument")
        case ["snapshot", "save", *_]:
            return _fail("etcdutl works on files: `etcdctl snapshot save` asks a member")
        case ["version"]:
            print(f"etcdutl version: {SERVER_VERSION}\nAPI version: {API_VERSION}")
        case [] | ["snapshot"] | ["help", *_]:
            parser.print_help()
        case words:
            return _fail(f"{' '.join(words[:2])!r} is not supported by Hardway's etcdutl")
    return 0


def _fail(message: str) -> int:
    print(f"Error: {message}", file=sys.stderr)
    return 1
