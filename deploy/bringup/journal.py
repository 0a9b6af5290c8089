"""The journal of volume moves in progress, stored in `<state>/handover.json`.

An uncommitted move has not changed any folder, and the next command rolls it back. A committed move has all
its copies on disk, and the next command finishes it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass

from apimachinery import atomicfile, strictpath
from apimachinery.objects import Object
from deploy import migration
from deploy.inventory import volumes
from deploy.plan.folder import HANDOVER
from deploy.plan.state import State

FORMAT = 2


@dataclass(frozen=True)
class Move:
    """The move of one PersistentVolume. `before` and `volume` are its old and its new object.

    `folder` and `target_folder` are relative to the hosts' folders. They are empty if only the object moves.
    """

    source: str
    target: str
    folder: str
    volume: Object
    target_folder: str
    before: Object
    is_committed: bool = False

    @classmethod
    def of(
        cls,
        volume: Object,
        source: str,
        target: str,
        folder: str = "",
        target_folder: str = "",
        path: str = "",
    ) -> Move:
        """Describe the move of a PersistentVolume. If given, `path` is its new path on the target."""
        before, after = volumes.moved(volume, source), volumes.moved(volume, target, path)
        return cls(
            source,
            target,
            folder,
            _without_server_fields(after),
            target_folder,
            _without_server_fields(before),
        )


def _without_server_fields(volume: Object) -> Object:
    """Return the PersistentVolume without its server-set fields, so that it can be created again."""
    old: Mapping[str, object] = volume["metadata"]
    metadata = {name: old[name] for name in ("name", "labels", "annotations", "finalizers") if name in old}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": volume["spec"]}


def exists(state: State) -> bool:
    """Return True if volume moves are in progress, in which case a PersistentVolume may be missing."""
    return strictpath.exists(state.root / HANDOVER)


def write(state: State, moves: Sequence[Move]) -> None:
    """Durably write the given volume moves to the journal, replacing its content. Raises OSError."""
    journal = {"format": FORMAT, "moves": [asdict(move) for move in moves]}
    atomicfile.remove_leftovers(state.root / HANDOVER)
    atomicfile.write(state.root / HANDOVER, json.dumps(journal).encode(), atomicfile.PRIVATE)


def read(state: State) -> list[Move]:
    """Return the volume moves that are in progress. Raises ValueError or OSError."""
    if not exists(state):
        return []
    journal = migration.handover(state.root, json.loads((state.root / HANDOVER).read_bytes()))
    if journal["format"] != FORMAT:
        raise ValueError(f"{state.root / HANDOVER} was written by a later version of Hardway")
    return [Move(**move) for move in journal["moves"]]


def end(state: State) -> None:
    """Delete the journal durably, so that it does not reappear after a power loss. Raises OSError."""
    (state.root / HANDOVER).unlink(missing_ok=True)
    atomicfile.sync_folder_if_possible(state.root)
