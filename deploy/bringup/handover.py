"""Moves volumes from one worker to another, so that a failure at any step loses nothing.

A PersistentVolume's node affinity cannot be changed, so the object is deleted and recreated, and its claim
binds to it again. No pod can start with the volume in between, so the folder is moved at that point:

1. The old and new objects are written to the journal, and the old one is deleted.
2. The move waits until the last pod that uses the folder is gone.
3. A folder on an overlay is copied to a hidden path on the target. The journal is then committed.
4. The copy, or the original if it is not on an overlay, is renamed into place. The new object is created.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

from apimachinery import atomicfile, strictpath
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.portable import die_with_parent
from deploy.access.api import MERGE, Api, unless_gone
from deploy.access.control import Control, HostDown
from deploy.bringup import journal
from deploy.bringup.journal import Move
from deploy.inventory import places, volumes
from deploy.plan.folder import remove
from deploy.plan.state import State
from deploy.system import external

VOLUMES = volumes.COLLECTIONS[volumes.STORED_VOLUMES]


@dataclass
class Handover:
    """Moves volumes between the workers of one cluster. Methods raise Unreachable, APIError and OSError."""

    state: State
    say: Callable[[str], None]

    def move(self, api: Api, moves: Sequence[Move], vacate: Callable[[], bool] = lambda: True) -> bool:
        """Move either all of these volumes or none, and return True if they moved.

        If the source worker is running, `vacate` must evict all pods that use the volumes, or return False.
        """
        self.finish(api)
        journal.write(self.state, moves)
        try:
            for move in moves:
                _delete(api, move.before)
            if not vacate():
                return False
            for move in filter(_needs_copy, moves):
                remove(self._hidden(move))
                _copy(self.state.host(move.source) / move.folder, self._hidden(move))
            journal.write(self.state, [replace(move, is_committed=True) for move in moves])
            return True
        finally:
            self.finish(api)

    def finish(self, api: Api) -> None:
        """Complete the committed moves in the journal, and roll back the uncommitted moves."""
        if not journal.exists(self.state):
            return
        self.drop_unfinished_copies()
        moves = [
            replace(move, is_committed=False) if self._has_lost_its_copy(move) else move
            for move in journal.read(self.state)
        ]
        for move in moves:  # all folders first, since one may hold the data of several volumes
            if move.is_committed and move.folder:
                self._put_in_place(move)
        for move in moves:
            _replace(api, move.volume if move.is_committed else move.before)
            if move.is_committed:
                self.say(f"{volumes.title_of(move.volume)}: has moved from {move.source} to {move.target}")
        journal.end(self.state)

    def drop_unfinished_copies(self) -> None:
        """Remove the copies that were not committed. They may have filled the disk."""
        for move in journal.read(self.state):
            if _needs_copy(move) and not move.is_committed:
                remove(self._hidden(move))

    def _destination(self, move: Move) -> Path:
        if _needs_copy(move):
            with contextlib.suppress(HostDown):
                pid = Control(move.target, self.state.socket(move.target)).pid()
                return Path(f"/proc/{pid}/root{places.path_of(PurePosixPath(move.target_folder))}")
        return self.state.host(move.target) / move.target_folder

    def _hidden(self, move: Move) -> Path:
        destination = self._destination(move)
        return destination.with_name(f".{destination.name}.handover")

    def _put_in_place(self, move: Move) -> None:
        """Rename the volume's folder, or its copy, to the destination, which must be empty. Idempotent."""
        old, new = self.state.host(move.source) / move.folder, self._destination(move)
        whole = self._hidden(move) if _needs_copy(move) else old
        new.parent.mkdir(parents=True, exist_ok=True)
        if strictpath.exists(whole, follow_symlinks=False):
            whole.rename(new)
        atomicfile.sync_folder_if_possible(new.parent)
        if _needs_copy(move):
            remove(old)

    def _has_lost_its_copy(self, move: Move) -> bool:
        """Return True if a committed copy was deleted, so that only the source folder still has the data."""
        if (
            not move.is_committed
            or not _needs_copy(move)
            or strictpath.exists(self._hidden(move), follow_symlinks=False)
        ):
            return False
        return _has_data(self.state.host(move.source) / move.folder) and not _has_data(
            self._destination(move)
        )


def _has_data(path: Path) -> bool:
    return strictpath.exists(path, follow_symlinks=False) and (
        not strictpath.is_dir(path) or any(path.iterdir())
    )


def _needs_copy(move: Move) -> bool:
    """Return True if the folder is on an overlay, and so must be copied instead of renamed.

    A mounted overlay does not notice direct changes to its upper layer.
    """
    return bool(move.folder) and places.is_on_overlay(PurePosixPath(move.folder))


def _copy(old: Path, new: Path) -> None:
    """Copy a file or a tree with all its attributes, and wait until it is on disk. Raises OSError."""
    new.parent.mkdir(parents=True, exist_ok=True)
    for command in (["cp", "-a", "-T", str(old), str(new)], ["sync", "--file-system", str(new.parent)]):
        failure = f"{old} cannot be copied, so it was left in place"
        # An orphaned copy process could corrupt the next command's copy.
        external.run(command, None, name=failure, shorten=external.first_line, preexec_fn=die_with_parent)


def _delete(api: Api, volume: Object) -> None:
    """Force-delete a PersistentVolume, but keep its data. Idempotent."""
    path = f"{VOLUMES}/{o.name(volume)}"
    with unless_gone():
        # With this policy, no provisioner removes the data when the object is deleted.
        api.request("PATCH", path, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}, MERGE)
        api.request("DELETE", path)
        api.request("PATCH", path, {"metadata": {"finalizers": None}}, MERGE)


def _replace(api: Api, wanted: Object) -> None:
    """Replace the PersistentVolume of the same name with `wanted`. Idempotent."""
    with unless_gone():
        found = api.get(f"{VOLUMES}/{o.name(wanted)}")
        if o.spec(found) == o.spec(wanted) and not o.is_terminating(found):
            return
        _delete(api, wanted)
    api.request("POST", VOLUMES, wanted)
