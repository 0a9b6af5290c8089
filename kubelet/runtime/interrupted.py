"""The record of the containers and sandboxes that Hardway has begun to stop (`apimachinery.interruptions`).

    <root-dir>/interrupted.json    {"version": 1, "ids": [...]}

An id is on disk before its container gets a hook or a signal, so no crash can leave an exit that looks like
the program's own. An id stays until the runtime has removed its container.
"""

import json
import logging
import threading
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from apimachinery import atomicfile, interruptions
from kubelet.pods.observed import EXITED, ContainerView, SandboxView

log = logging.getLogger(__name__)

FILE = "interrupted.json"
VERSION = 1


class Interrupted:
    """The record in a kubelet's directory. It is read once, because only one process at a time uses it."""

    def __init__(self, root: Path) -> None:
        self._path = root / FILE
        self._ids = self._read()
        self._writing = threading.Lock()

    def _read(self) -> frozenset[str]:
        try:
            match json.loads(self._path.read_bytes()):
                case {"version": version, "ids": [*ids]} if version == VERSION:
                    return frozenset(map(str, ids))
            raise ValueError(f"it is not a record of version {VERSION}")
        except FileNotFoundError:
            pass
        except (OSError, ValueError) as error:
            log.warning("%s is ignored: %s", self._path, error)
        return frozenset()

    def add(self, ids: Collection[str], existing: Collection[str]) -> None:
        """Record these ids, and drop earlier ones that are not in `existing`. Blocking. Raises OSError."""
        if not ids:
            return
        with self._writing:
            self._ids = self._ids.intersection(existing).union(ids)
            atomicfile.write(self._path, json.dumps({"version": VERSION, "ids": sorted(self._ids)}).encode())

    def mark_sandbox(self, sandbox: SandboxView) -> SandboxView:
        return replace(sandbox, interrupted=True) if sandbox.id in self._ids else sandbox

    def mark_container(self, container: ContainerView) -> ContainerView:
        """Return the view of a container, in which an interrupted one has not exited with 0."""
        if container.id not in self._ids:
            return container
        if container.state != EXITED:
            return replace(container, interrupted=True)
        return replace(
            container,
            interrupted=True,
            exit_code=container.exit_code or interruptions.EXIT_CODE,
            reason=interruptions.REASON,
            message=container.message
            or f"Hardway stopped the container, which exited with {container.exit_code}",
        )
