"""`snapshot restore` and `snapshot status`: from the flags of `options` to the printed result."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from dataclasses import astuple
from pathlib import Path

from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.membership import check_own_urls, parse_cluster
from etcdlite.mvcc.errors import DatabaseDamaged, DatabaseFull
from etcdlite.snapshot import waldir
from etcdlite.snapshot.file import has_digest
from etcdlite.tools.restore import Layout, Restore, restore
from etcdlite.tools.status import status
from etcdlite.wal.records import WalCorrupt

FAILURES = (ConfigurationError, DatabaseDamaged, DatabaseFull, WalCorrupt, OSError)
"""The errors of the tools. Each has a message for the user."""


def restored_folder(given: argparse.Namespace) -> Path:
    return Path(given.data_dir or f"{given.member}.etcd")


def restore_snapshot(snapshot: Path, given: argparse.Namespace, layout: Layout) -> None:
    data_dir = restored_folder(given)
    cluster = parse_cluster(given.initial_cluster)
    if given.initial_advertise_peer_urls:
        check_own_urls(cluster, given.member, given.initial_advertise_peer_urls.split(","))
    wanted = Restore(
        snapshot=snapshot,
        data_dir=data_dir,
        wal_dir=waldir.chosen(data_dir, given.wal_dir),
        name=given.member,
        initial_cluster=cluster,
        initial_cluster_token=given.initial_cluster_token,
        bump_revision=given.bump_revision,
        mark_compacted=given.mark_compacted,
        skip_hash_check=given.skip_hash_check,
        layout=layout,
    )
    made = restore(wanted)
    print(f"restored {wanted.data_dir}: member {made.member_id:x} of cluster {made.cluster_id:x}")
    print(f"revision {made.revision}, compacted {made.compacted}")
    if given.skip_hash_check:
        warn_of_copied_database(snapshot)


def warn_of_copied_database(snapshot: Path) -> None:
    """etcd writes its database some time after its log, so after a crash that file is behind."""
    if snapshot.is_file() and not has_digest(snapshot.stat().st_size):
        print(
            f"Warning: {snapshot} has no digest. If it is a member's database, it may lack the last"
            " acknowledged writes, which only that member's log has.",
            file=sys.stderr,
        )


def print_status(snapshot: Path, write_out: str) -> None:
    figures = status(snapshot)
    values = astuple(figures)
    size = _size(figures.total_size)
    cells = (f"{figures.hash:x}", str(figures.revision), str(figures.total_keys), size, figures.version)
    match write_out:
        case "json":
            named = dict(zip(("hash", "revision", "totalKey", "totalSize", "version"), values, strict=True))
            print(json.dumps(named, separators=(",", ":")))
        case "fields":
            for name, value in zip(("Hash", "Revision", "Keys", "Size", "Version"), values, strict=True):
                print(f'"{name}" : {value}')
        case "table":
            _print_table(("HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"), cells)
        case _:
            print(", ".join(cells))


def _print_table(headings: Sequence[str], cells: Sequence[str]) -> None:
    rule = "+"
    head = "|"
    row = "|"
    for heading, cell in zip(headings, cells, strict=True):
        width = max(len(heading), len(cell))
        rule += "-" * (width + 2) + "+"
        head += f" {heading:^{width}} |"
        row += f" {cell:>{width}} |"
    print(rule, head, rule, row, rule, sep="\n")


def _size(count: int) -> str:
    """A number of bytes as etcd's tools print it: 2.1 MB, 25 kB."""
    exponent = (len(str(count)) - 1) // 3
    unit = ("B", "kB", "MB", "GB", "TB")[exponent]
    amount = round(count / 1000**exponent, 1)
    return f"{amount:.1f} {unit}" if amount < 10 else f"{amount:.0f} {unit}"
