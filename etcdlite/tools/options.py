"""The flags that `etcdutl` and `hardway etcd` share. Every `hardway` command imports this, so it is light."""

from __future__ import annotations

import argparse
from pathlib import Path

from etcdlite import defaults


def declare_restore(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--data-dir", type=Path, help="the directory to create (default: NAME.etcd)")
    add("--name", dest="member", metavar="NAME", default=defaults.NAME, help="the name of the member")
    add(
        "--initial-cluster",
        default=f"{defaults.NAME}={defaults.PEER_URL}",
        help="all members, as name=URL,...",
    )
    add("--initial-cluster-token", default=defaults.CLUSTER_TOKEN, help="a text that makes the ids unique")
    add("--initial-advertise-peer-urls", default="", help="the member's URLs in --initial-cluster")
    add("--bump-revision", type=int, default=0, help="how much to add to the revision")
    _switch(parser, "mark-compacted", "close the watches of the old cluster")
    declare_hash_check(parser)
    add("--initial-memory-map-size", type=int, help=argparse.SUPPRESS)  # it tunes bbolt
    add("--wal-dir", default="", help="a dedicated directory for the log")


def declare_hash_check(parser: argparse.ArgumentParser) -> None:
    _switch(parser, "skip-hash-check", "accept a copy of etcd's member/snap/db, which has no digest")


def declare_status(parser: argparse.ArgumentParser) -> None:
    formats = ("simple", "table", "json", "fields")
    parser.add_argument(
        "-w", "--write-out", choices=formats, default="simple", help="the format of the status"
    )


def _switch(parser: argparse.ArgumentParser, name: str, description: str) -> None:
    """A flag without a value, which also has Go's spellings `=true` and `=false`."""
    dest = parser.add_argument(f"--{name}", action="store_true", help=description).dest
    parser.add_argument(f"--{name}=true", dest=dest, action="store_true", help=argparse.SUPPRESS)
    parser.add_argument(f"--{name}=false", dest=dest, action="store_false", help=argparse.SUPPRESS)
