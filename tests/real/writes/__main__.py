"""Prints the differences that are not accepted, and exits with 1 if there are any. It needs root."""

from __future__ import annotations

import argparse
import contextlib
import sys
import tempfile
from pathlib import Path

from tests.real.writes import accepted, stories
from tests.real.writes.pair import both_servers
from tests.support import needs


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.real.writes", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=3, help="the number of stories about each object")
    parser.add_argument("--only", default=".*", help="a pattern for the kinds")
    options = parser.parse_args()
    needs.scopes.append(contextlib.ExitStack())  # the programs stay on the PATH to the end
    needs.require("root", "ip", "kube-apiserver")
    with tempfile.TemporaryDirectory() as folder, both_servers(Path(folder)) as pair:
        stories.play(pair, options.seed, options.rounds, options.only)
    findings = accepted.unexplained(pair.findings)
    for finding in {(each.kind, each.difference): each for each in findings}.values():
        print(finding)
    print(
        f"The real server accepted {pair.counts['accepted']} requests, and refused {pair.counts['refused']}."
    )
    print(f"Of {len(pair.findings)} differences, {len(findings)} are not in accepted.yaml.")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
