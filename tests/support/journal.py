"""The reports of the units that a run has finished, from which `pytest --resume` continues that run.

A resumed run repeats no finished unit, and counts its failures too. The journal holds only for the same
arguments, source code and seed, and it is removed when every unit has run.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from pathlib import Path

import pytest

from tests.support import seeds

type Report = dict[str, object]  # as pytest serializes it


def _digest(*facts: object) -> str:
    return hashlib.sha256(repr(facts).encode()).hexdigest()


def _state_of_the_source(root: Path) -> str:
    changed = seeds.git(root, "diff", "--name-only", "-z", "HEAD")
    new = seeds.git(root, "ls-files", "-z", "--others", "--exclude-standard")
    files = [root / name for name in (changed + new).split("\0") if name]
    contents = [(file, file.is_file() and _digest(file.read_bytes())) for file in files]
    return _digest(seeds.git(root, "rev-parse", "HEAD"), contents, seeds.seed(), seeds.IS_LONG)


def _restored(report: Report) -> Report:
    """The reason for a skip is a tuple, which JSON has made a list."""
    return report | {"longrepr": tuple(reason)} if isinstance(reason := report["longrepr"], list) else report


class Journal:
    """A file of JSON lines: the state of the source, and then the reports of each finished unit."""

    def __init__(self, config: pytest.Config) -> None:
        self._file = config.cache.mkdir("journals") / _digest(config.args)
        self._finished: dict[tuple[str, ...], list[Report]] = {}
        state = json.dumps(_state_of_the_source(config.rootpath))
        lines = self._file.read_text().splitlines() if self._file.exists() else []
        kept = [state]
        if lines[:1] == kept:
            with contextlib.suppress(ValueError):  # the run was killed while it wrote its last line
                for line in lines[1:]:
                    tests, reports = json.loads(line)
                    self._finished[tuple(tests)] = list(map(_restored, reports))
                    kept.append(line)
        self._file.write_text("".join(f"{line}\n" for line in kept))

    def reports_of(self, tests: list[str]) -> list[Report] | None:
        """None, unless the earlier run has finished a unit with just these tests."""
        return self._finished.pop(tuple(tests), None)

    def add(self, tests: list[str], reports: list[Report]) -> None:
        with self._file.open("a") as file:
            print(json.dumps([tests, reports]), file=file)

    def remove(self) -> None:
        self._file.unlink()
