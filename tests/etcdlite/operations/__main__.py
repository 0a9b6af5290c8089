"""Runs many seeds, or one with the logs of all members."""

import argparse
import sys
from collections import Counter

from tests.etcdlite.operations.steps import run


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1)
    given = parser.parse_args()
    counts: Counter[str] = Counter()
    failed = 0
    for seed in range(given.seed, given.seed + given.seeds):
        try:
            operator = run(seed, logs=given.seeds == 1)
        except Exception as error:
            if given.seeds == 1:
                raise
            failed += 1
            print(f"seed {seed}: {error!r}", flush=True)
        else:
            counts.update(operator.done)
            counts["acknowledged writes"] += len(operator.acknowledged)
    print(f"{failed} of {given.seeds} seeds failed. The others had: {dict(counts)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
