"""Stores the drill that is running on a cluster, and the user's progress."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from deploy.hosts.files import write_file
from deploy.plan.state import State
from deploy.system import invoker, statedir
from hardway.drills.engine import Memory
from hardway.drills.schema import Drill, DrillError, load

VERSION = 1
FOLDER = "drill-state"
PROGRESS = "drill-progress.json"
NEW, TRIED, SHOWN, REPAIRED = RESULTS = ("new", "tried", "shown", "repaired")  # from worst to best


def _damaged(path: Path) -> DrillError:
    return DrillError(f"{path} is damaged; delete it to use drills again")


def _read(file: Path, whole: Path | None = None) -> dict[str, Any]:
    """Read one of our JSON files, or return {} if it does not exist.

    Raises DrillError if the file is damaged or has a newer format. For a damaged file, the message advises
    deleting the directory `whole` if that is given, and otherwise the file.
    """
    try:
        found = dict(json.loads(file.read_bytes()))
        version = found.pop("version")
    except FileNotFoundError:
        return {}
    except ValueError, TypeError, KeyError:
        raise _damaged(whole or file) from None
    if version != VERSION:
        raise DrillError(f"{file} was written by a later version of Hardway (format {version})")
    return found


def _write(file: Path, content: Mapping[str, object], mode: int = 0o644) -> None:
    write_file(file.parent, file, json.dumps({"version": VERSION, **content}, indent=1).encode(), mode)


@dataclass
class Current:
    """The drill that is running on a cluster. `result` is one of RESULTS."""

    name: str
    namespace: str
    worker: str
    is_secret: bool
    is_planted: bool = False
    hints: int = 0
    result: str = TRIED


@dataclass(frozen=True)
class Records:
    """Reads and writes the stored drill state of one cluster."""

    state: State

    @property
    def _run(self) -> Path:
        return self.state.root / FOLDER / "run"

    @property
    def aside(self) -> Path:
        """The directory for copies of the host files that `reset` has replaced."""
        return self.state.root / FOLDER / "replaced"

    @property
    def _progress(self) -> Path:
        """The path of the progress file.

        For a cluster in the default location, the file is outside the state directory, so that it survives
        `hardway clean`. With `--state`, it is inside that directory.
        """
        root = self.state.root
        return (root.parent if root == statedir.state(root.name).resolve() else root / FOLDER) / PROGRESS

    def current(self) -> Current | None:
        found = _read(self._run / "current.json")
        return Current(**found) if found else None

    def drill(self, current: Current) -> Drill:
        """Load the copy of the drill that was saved when it started, since the original may have changed."""
        return load(self._run / "drill.yaml", current.name)

    def before(self) -> Memory:
        if not (found := _read(self._run / "before.json", self._run)):
            raise _damaged(self._run)
        return Memory(hosts=found["hosts"], node=found["node"])

    def begin(self, current: Current, drill: Drill, before: Memory) -> None:
        """Record a drill before it breaks anything, so that `reset` works after an interrupted start."""
        write_file(self.state.root, self._run / "drill.yaml", drill.file.read_bytes(), 0o644)
        _write(self._run / "before.json", before, 0o600)  # it contains private keys
        _write(self._run / "current.json", asdict(current))

    def save(self, current: Current) -> None:
        """Save the state of the running drill, and update the progress if this is the user's best result.

        Among successful repairs, the best one is the one with the fewest hints.
        """
        _write(self._run / "current.json", asdict(current))
        if current.is_secret and current.result == TRIED:
            return  # `drill list` would reveal the name of the secret drill
        progress = self.progress()
        best = progress.get(current.name, {"result": NEW, "hints": 0})
        is_better = RESULTS.index(current.result) > RESULTS.index(best["result"])
        if is_better or (current.result == best["result"] == REPAIRED and current.hints < best["hints"]):
            progress[current.name] = {"result": current.result, "hints": current.hints}
            _write(self._progress, {"drills": progress})
            invoker.give_to_sudoer(self._progress)

    def end(self) -> None:
        (self._run / "current.json").unlink()
        shutil.rmtree(self._run)

    def progress(self) -> dict[str, dict[str, Any]]:
        """Return the user's best result for each drill that was started, by name."""
        return dict(_read(self._progress).get("drills", {}))
