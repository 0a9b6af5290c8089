"""Plays generated CRDs on both servers. Prints the differences that versions.py does not explain."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
import tempfile
from collections import Counter
from dataclasses import asdict
from pathlib import Path

from tests.real.crds import cases, compare
from tests.support import needs

SEEDS_FOR_ONE_START = 100  # the real server gets slower with each CRD that it has had


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.real.crds", description=__doc__)
    parser.add_argument("seeds", nargs="*", type=int, help="single seeds, played before the range")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--count", type=int, default=2000, help="the number of seeds")
    parser.add_argument("--shrink", action="store_true", help="make each case as small as it can be")
    options = parser.parse_args()
    needs.scopes.append(contextlib.ExitStack())  # the programs stay on the PATH to the end
    needs.require("kube-apiserver")
    seeds = [*options.seeds, *range(options.first, options.first + options.count)]
    explanations: Counter[str] = Counter()
    for start in range(0, len(seeds), SEEDS_FOR_ONE_START):
        batch = [
            {"seed": seed, **cases.generate(seed)} for seed in seeds[start : start + SEEDS_FOR_ONE_START]
        ]
        with tempfile.TemporaryDirectory() as folder, compare.both_servers(Path(folder)) as servers:
            for difference in servers.differences(batch):
                explanations[difference.explanation] += 1
                if not difference.explanation:
                    print(json.dumps(asdict(servers.shrunk(difference) if options.shrink else difference)))
        print(
            f"up to seed {batch[-1]['seed']}: {explanations.total()} differ, {explanations['']} unexplained",
            file=sys.stderr,
        )
    print(f"{len(seeds) - explanations.total()} agree")
    for explanation, count in explanations.most_common():
        print(f"{count} differ: {explanation or 'unexplained'}")
    return 1 if explanations[""] else 0


if __name__ == "__main__":
    sys.exit(main())
