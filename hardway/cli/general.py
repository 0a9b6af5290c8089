"""Commands that need no cluster: list, version."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from apimachinery.columns import table
from deploy.advice import hardway
from deploy.system import statedir
from hardway.cli import output
from hardway.status import listing
from hardway.status.versions import versions


def list_clusters(arguments: argparse.Namespace) -> int:
    named = arguments.state or os.environ.get("HARDWAY_STATE")
    rows = listing.rows([*([Path(named)] if named else []), *statedir.known()])
    text = (
        table(listing.HEADER, rows) if rows else f"there is no cluster; run `{hardway('up')}` to create one"
    )
    output.show(arguments, text, output.records(listing.HEADER, rows))
    return 0


def version(arguments: argparse.Namespace) -> int:
    found = versions()
    output.show(arguments, "\n".join(f"{name} {number}" for name, number in found.items()), found)
    return 0
