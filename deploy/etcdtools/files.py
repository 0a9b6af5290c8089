"""Runs the offline etcd tools: restoring, checking or serving a snapshot, and dumping a WAL or database."""

from __future__ import annotations

import argparse
import os
import sys

from deploy.etcdtools.serve import serve
from etcdlite.tools import commands
from etcdlite.tools.dump import dump_database, dump_wal
from etcdlite.tools.restore import Layout


def _run_tool(given: argparse.Namespace) -> None:
    match given.tool:
        case "restore":
            commands.restore_snapshot(given.snapshot, given, Layout.ETCDLITE)
        case "status":
            commands.print_status(given.snapshot, given.write_out)
        case "serve":
            serve(given.snapshot, given.encryption_provider_config, skip_hash_check=given.skip_hash_check)
        case "dump-wal":
            for line in dump_wal(given.data_dir):
                print(line)
        case "dump-db":
            for line in dump_database(given.data_dir, prefix=given.prefix.encode(), values=given.values):
                print(line)


def run(given: argparse.Namespace) -> int:
    """Run the selected etcd tool and return the exit status."""
    try:
        _run_tool(given)
    except BrokenPipeError:  # for example `| head`
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    except commands.FAILURES as error:
        print(f"hardway etcd: {error}")
        return 1
    return 0
