"""`python counted.py OUTPUT PACKAGE FLAGS...`: run a daemon, and count its function calls on demand.

A SIGUSR2 starts the count. The next one ends it, and writes the calls of each function to OUTPUT as JSON.
Functions in Python and in C count alike, but only those of the event loop's thread.

It runs as a file and imports nothing of `bench`, so that it can count an older revision too.
"""

from __future__ import annotations

import cProfile
import importlib
import json
import os
import signal
import sys
from collections import Counter
from pathlib import Path


def _without_root(file: str) -> str:
    """A module's path below its entry of `sys.path`."""
    root = max((entry for entry in sys.path if file.startswith(entry)), key=len, default="")
    return file.removeprefix(root).lstrip(os.sep)


def calls_by_function(profile: cProfile.Profile) -> Counter[str]:
    """The names have no line numbers, so they are equal in two revisions."""
    calls: Counter[str] = Counter()
    for entry in profile.getstats():
        if isinstance(entry.code, str):
            name = entry.code  # a function in C
        else:
            file = _without_root(entry.code.co_filename)
            name = f"{file}:{entry.code.co_qualname}"
        calls[name] += entry.callcount
    return calls


class Switch:
    """The handler of the signal. OUTPUT is missing while it counts."""

    def __init__(self, output: Path) -> None:
        self._output = output
        self._profile: cProfile.Profile | None = None
        self._write(Counter())

    def __call__(self, *_: object) -> None:
        if self._profile is None:
            self._output.unlink()
            self._profile = cProfile.Profile()
            self._profile.enable()
        else:
            self._profile.disable()
            self._write(calls_by_function(self._profile))
            self._profile = None

    def _write(self, calls: Counter[str]) -> None:
        draft = self._output.with_suffix(".draft")
        draft.write_text(json.dumps(calls))
        draft.replace(self._output)


def main(argv: list[str]) -> int:
    output, package, *flags = argv
    application = importlib.import_module(f"{package}.app")
    signal.signal(signal.SIGUSR2, Switch(Path(output)))
    status: int = application.main(flags)
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
