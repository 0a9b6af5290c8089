"""Runs some commands again and again, and prints their results as one line of JSON each time.

The console runs this on each machine, so that it needs only one ssh connection and Python's standard library.
The program exits at the first line that nobody reads. Its argument is a JSON list of command lines.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time

INTERVAL = 2.0


def main(commands: str) -> None:
    while True:
        runs = [subprocess.run(each, capture_output=True, errors="replace") for each in json.loads(commands)]
        results = [(done.returncode, done.stdout, done.stderr) for done in runs]
        print(json.dumps({"now": time.monotonic(), "results": results}), flush=True)
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
