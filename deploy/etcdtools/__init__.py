"""`hardway etcd ...`: tools for the files of a stopped etcd member."""

from __future__ import annotations

import argparse
from pathlib import Path

from etcdlite.tools import options as shared


def options(etcd: argparse.ArgumentParser) -> None:
    """Declare `etcd snapshot ...`, `etcd dump-wal` and `etcd dump-db`, which `run` executes."""
    tools = etcd.add_subparsers(required=True, metavar="tool")
    snapshot = tools.add_parser("snapshot", help="snapshot files").add_subparsers(
        required=True, metavar="action"
    )
    restoring = snapshot.add_parser("restore", help="create the data directory for a member of a new cluster")
    restoring.add_argument("snapshot", type=Path, help="the snapshot file")
    shared.declare_restore(restoring)
    restoring.set_defaults(tool="restore")
    status = snapshot.add_parser(
        "status", help="check a snapshot, and print its hash, revision, keys and size"
    )
    status.add_argument("snapshot", type=Path, help="the snapshot file")
    shared.declare_status(status)
    status.set_defaults(tool="status")
    serving = snapshot.add_parser("serve", help="show the objects of a snapshot to kubectl, read-only")
    serving.add_argument("snapshot", type=Path, help="the snapshot file")
    serving.add_argument(
        "--encryption-provider-config", type=Path, help="the encryption configuration, to decrypt Secrets"
    )
    shared.declare_hash_check(serving)
    serving.set_defaults(tool="serve")
    wal = tools.add_parser("dump-wal", help="print the records of a member's log")
    wal.add_argument("data_dir", type=Path, help="the data directory of a member")
    wal.set_defaults(tool="dump-wal")
    database = tools.add_parser("dump-db", help="print the content of a member's database")
    database.add_argument("data_dir", type=Path, help="the data directory of a member")
    database.add_argument("--prefix", default="", help="print only the keys with this prefix")
    database.add_argument("--values", action="store_true", help="print the values instead of their lengths")
    database.set_defaults(tool="dump-db")


def run(given: argparse.Namespace) -> int:
    """Run the selected etcd tool and return the exit status."""
    from deploy.etcdtools import files  # imported late, because etcd's modules are slow to load

    return files.run(given)


def main(argv: list[str] | None = None) -> int:
    """Run `python -m deploy.etcdtools ...` without loading the rest of the `hardway` command."""
    parser = argparse.ArgumentParser(prog="hardway")
    options(parser.add_subparsers(required=True, metavar="command").add_parser("etcd"))
    return run(parser.parse_args(argv))
