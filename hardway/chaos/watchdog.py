"""`python -m hardway.chaos.watchdog TOPOLOGY STATE`: undoes faults that are over or whose owner has died."""

from __future__ import annotations

import sys
from pathlib import Path

from hardway.chaos.active import keep
from hardway.chaos.cluster import Cluster


def main(argv: list[str]) -> int:
    """Run until no fault is in force."""
    keep(Cluster.load(Path(argv[0]), Path(argv[1])))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
