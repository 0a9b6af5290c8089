"""Run scenarios on one side or on both, and show what they saw."""

from __future__ import annotations

import argparse
import contextlib
import fnmatch
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from deploy.system import packages
from tests.real.control import runner, tables
from tests.real.control.plane import SIDES, minor_of
from tests.support import needs


def play(side: str, chosen: list[tables.Scenario], options: argparse.Namespace) -> bool:
    folder, failed, began = Path(tempfile.mkdtemp(prefix=f"control-{side}-")), [], time.monotonic()
    minor = minor_of(side)
    chosen = [each for each in chosen if each.since <= minor]

    def done(result: runner.Result) -> None:
        if result.failure:
            failed.append(result.name)
        if result.failure or result.output or options.verbose:
            print(f"{side} {'FAILED' if result.failure else 'ok'} {result.name} ({result.seconds:.0f} s)")
        details = [result.failure, *result.output, *(result.events if options.verbose else ())]
        print("".join(f"  {line}\n" for line in details if line), end="", flush=True)

    runner.run(side, chosen, folder, done, options.timeout)
    print(f"{side}: {len(chosen) - len(failed)} of {len(chosen)} passed in {time.monotonic() - began:.0f} s")
    shutil.rmtree(folder / "etcd" if failed else folder)
    if failed:
        print(f"failed: {' '.join(failed)}\nlogs: {folder}", flush=True)
    return not failed


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.real.control", description=__doc__)
    parser.add_argument("patterns", nargs="*", default=["*"], help="FILE/NAME, with wildcards")
    parser.add_argument("--side", choices=(*SIDES, "both"), default="ours")
    parser.add_argument("--timeout", type=float, default=runner.TIMEOUT, help="seconds for one step")
    parser.add_argument("-v", "--verbose", action="store_true", help="show all scenarios, with their events")
    options = parser.parse_args()
    chosen = [s for s in tables.scenarios() if any(fnmatch.fnmatch(s.name, p) for p in options.patterns)]
    if not chosen:
        parser.error("no scenario has such a name")
    packages.extend_path()
    needs.scopes.append(contextlib.ExitStack())  # the programs stay on the PATH to the end
    if options.side != "ours":
        needs.require("kube-controller-manager", "kube-scheduler")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results = [play(side, chosen, options) for side in SIDES if options.side in (side, "both")]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
