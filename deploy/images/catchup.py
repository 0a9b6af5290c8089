"""Gives a node the loaded images that it lacks, because it is new or restored, or has missed a load."""

import contextlib
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from deploy.access.control import HostDown
from deploy.access.host import HostAccess
from deploy.advice import hardway
from deploy.images import nodes, stored
from ociimage.errors import BadImage

ATTEMPTS = 3  # imports of one archive; containerd may restart during the first
SAMPLE_INTERVAL = 10.0  # seconds; containerd walks all unpacked files to measure them


@dataclass
class Unpacked:
    """Measures what containerd has unpacked of a layer so far, because `ctr` prints no progress.

    `usage` has the latest lines of `ctr snapshots usage` for such layers.
    """

    control: HostAccess
    usage: tuple[str, ...] = ()
    _due: float = field(default_factory=lambda: time.monotonic() + SAMPLE_INTERVAL)
    _process: subprocess.Popen[str] | None = None

    def sample(self) -> None:
        """Start or collect a measurement, without waiting for it. Raises HostDown."""
        if self._process is not None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                lines = self._process.communicate(timeout=0.001)[0].splitlines()
                self.usage = tuple(line for line in lines if line.startswith("extract-")) or self.usage
                self._process, self._due = None, time.monotonic() + SAMPLE_INTERVAL
        elif time.monotonic() >= self._due:
            self._process = nodes.ctr(self.control, "snapshots", "usage", "-b")

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.communicate()


@dataclass
class CatchUp:
    """A goal's probe that imports and pins the loaded images that a node is missing.

    The archives are imported from oldest to newest, because the newer one wins if two share an image name.
    `after` returns True once the images that `up` builds have been imported.
    """

    control: HostAccess
    directory: Path
    after: Callable[[], bool] = lambda: True
    _running: tuple[nodes.Import, Unpacked] | None = None
    _progress: object = None
    _failures: Counter[Path] = field(default_factory=Counter)
    _cause: str = ""

    def __call__(self) -> str | None:
        if not self.after():
            return "waiting for the standard images"
        try:
            return self._follow() or self._start_next()
        except (HostDown, nodes.Silent, OSError, BadImage) as error:
            return str(error)

    def progress(self) -> object:
        """Return a value that changes for as long as the imports advance."""
        return self._progress

    def _follow(self) -> str | None:
        """Describe the import that is running, or finish it and return None."""
        if self._running is None:
            return None
        running, unpacked = self._running
        if running.runs():
            unpacked.sample()
            self._progress = running.archive.path, running.state(), unpacked.usage
            return f"importing {running.archive.references[0]}"
        self._running = None
        unpacked.stop()
        if cause := running.finish():
            self._failures[running.archive.path] += 1
            self._cause = cause
        return None

    def _start_next(self) -> str | None:
        # List again after each import, because an older archive may have taken a newer one's name.
        there = nodes.present(self.control)
        current = stored.on_node(stored.current(self.directory), self.control.host)
        archive = next((each for each in current if each.needs_import(there)), None)
        if archive is None:
            nodes.pin_loaded(self.control, current)
            return None
        name = archive.references[0]
        if self._failures[archive.path] >= ATTEMPTS:
            return (
                f"{name} cannot be imported: {self._cause}. "
                f"To do without this image, run `{hardway('load --remove', name)}`"
            )
        self._running = nodes.Import(self.control, archive, there).start(), Unpacked(self.control)
        return f"importing {name}"
