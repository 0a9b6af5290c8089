"""Runs the offline etcd tools: restoring, checking or serving a snapshot, and dumping a WAL or database."""

from __future__ import annotations

import argparse
import contextlib
import os
import sys

from apimachinery import atomicfile
from componentbase import failures, interrupts
from deploy.etcdtools.serve import serve
from deploy.system import scratch
from etcdlite.snapshot.founding import MEMBER
from etcdlite.tools import commands
from etcdlite.tools.dump import dump_database, dump_wal
from etcdlite.tools.restore import Layout


def _restore(given: argparse.Namespace) -> None:
    """Restore a snapshot. A data directory that did not exist stays only if it has become complete."""
    with contextlib.ExitStack() as stack:
        if not os.path.lexists(data_dir := commands.restored_folder(given)):
            with interrupts.deferred():
                data_dir.mkdir(mode=0o700, parents=True)
                stack.enter_context(scratch.guarded(data_dir, unless=MEMBER))
            atomicfile.sync_folder_if_possible(data_dir.parent)
        commands.restore_snapshot(given.snapshot, given, Layout.ETCDLITE)


def _run_tool(given: argparse.Namespace) -> None:
    match given.tool:
        case "restore":
            _restore(given)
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
        print(f"hardway etcd: {failures.explain(error, commands.FAILURES)}")
        return 1
    return 0
