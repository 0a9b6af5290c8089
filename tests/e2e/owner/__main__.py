"""Runs several seeds. They follow each other on one cluster, and only a failure makes a new one."""

from __future__ import annotations

import argparse
import sys
import traceback

from tests.e2e.owner.commands import new_cluster, play

parser = argparse.ArgumentParser(prog="python -m tests.e2e.owner")
parser.add_argument("--seed", type=int, default=0, help="the first seed")
parser.add_argument("--seeds", type=int, default=1, help="how many seeds")
parser.add_argument("--without-root", action="store_true", help="the owner is a user without root")
arguments = parser.parse_args()
seeds, failed = list(range(arguments.seed, arguments.seed + arguments.seeds)), []
while seeds:
    try:
        with new_cluster(without_root=arguments.without_root) as owner:
            while seeds:
                play(owner, seeds[0])
                print(f"seed {seeds.pop(0)}: passed", flush=True)
    except Exception:
        traceback.print_exc(file=sys.stdout)
        failed.append(seeds.pop(0))
        print(f"seed {failed[-1]}: FAILED", flush=True)
sys.exit(1 if failed else 0)
