"""Plant small faults in the product, and list those that the quick and medium tests miss.

For each missed fault, add a test, or delete code that has no effect. Use a new seed, because the tests may
have been fitted to an earlier sample. Before a release, `--since COMMIT` mutates only the new lines.
`--count 150 hardway deploy --tests tests/hardway tests/deploy` mutates only the tools.

The sandbox needs user namespaces. It skips and reports the tests that need more, such as cgroups. Each mutant
gets 30 s of tests, so one in a heavily used line can survive although a test would catch it. An interrupted
run resumes. Remove `.pytest_cache/mutation` to start anew, as after a change of the tests' helpers.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
from pathlib import Path

import pytest

from tests.mutation import mutants, sandbox, scope
from tests.mutation.campaign import Campaign

STATE = Path(".pytest_cache/mutation")
PYTEST = ("-qq", "--part=quick", "--part=medium", "--assert=plain", "-p", "no:cacheprovider")
# Each fork has an empty /tmp that vanishes with the fork, so no temporary folder may be made earlier.
NO_CLEANUP = ("-o", "tmp_path_retention_policy=all")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("paths", nargs="*", help="only the files whose paths start like this")
    parser.add_argument("--since", metavar="COMMIT", help="only the lines that were added since this commit")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=200, help="the size of the sample; 0 for all mutants")
    parser.add_argument("--budget", type=float, default=30, help="seconds of tests for one mutant")
    parser.add_argument("--tests", nargs="+", default=["tests"], help="only the tests in these paths")
    options = parser.parse_args()
    os.chdir(Path(__file__).parents[2])
    if unknown := [path for path in options.paths if not scope.sources([path])]:
        parser.error(f"no source file starts with {', '.join(unknown)}")
    if os.getpid() != 1:
        os.environ.pop("SUDO_UID", None)  # the sandbox cannot give files to that user
        command = [sys.executable, "-m", "tests.mutation", *sys.argv[1:]]
        sandbox.run_isolated(command, {**os.environ, "TMPDIR": "/tmp", "PYTHONHASHSEED": "0"})
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # process 1 has no default actions
    paths = scope.sources(options.paths)
    added = scope.added_lines(options.since) if options.since else None
    paths = [path for path in paths if added is None or path in added]
    found = [mutant for path in paths for mutant in mutants.find(path, Path(path).read_text())]
    found = [mutant for mutant in found if added is None or mutant.line in added[mutant.path]]
    sample = mutants.draw(found, options.seed, options.count)
    print(f"seed {options.seed}: {len(sample)} of {len(found)} mutants in {len(paths)} files", flush=True)
    campaign = Campaign(sample, scope.sources(), STATE, options.budget)
    if code := pytest.main([*PYTEST, *NO_CLEANUP, *options.tests], [campaign]):
        return code
    print(*mutants.report(sample, campaign.survivors), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
