"""Moves a restored cluster into a state folder, replacing the existing cluster if there is one.

The new cluster is built in `restoring/`, and renamed to `restoring/ready` when it is complete. Until then the
old cluster is untouched. After that only renames remain, which the next `up` or `restore` can finish.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from apimachinery import atomicfile, strictpath
from deploy.inventory import kept
from deploy.plan import folder
from deploy.plan.losses import READY, RESTORING
from deploy.plan.state import State
from deploy.topology.origin import APPLIED
from pki.exported import unused_path

PARTS = ("pki", "hosts")
SETTINGS = ("topology.yaml", APPLIED, folder.VERSION)
OLD = "old"  # in the scratch folder


def commit(state: State, built: Path) -> Path | None:
    """Replace the stopped cluster with the one in `built`. Returns where the old data is kept, if any."""
    exported = state.exported_kubeconfig
    if os.path.lexists(exported):  # it may list the user's other clusters; `up` renews our entry
        shutil.copy2(exported, built / exported.relative_to(state.root), follow_symlinks=False)
    for name in SETTINGS:  # commands must find these files at any moment, so the old ones are only copied
        if strictpath.is_file(state.root / name):
            atomicfile.write(state.root / RESTORING / OLD / name, (state.root / name).read_bytes())
    os.sync()
    built.rename(state.root / RESTORING / READY)
    return finish(state)


def finish(state: State) -> Path | None:
    """Move a fully restored cluster into place. Returns where the old cluster is kept, if there was one.

    Raises NotOurs or OSError.
    """
    scratch = state.root / RESTORING
    ready, old = scratch / READY, scratch / OLD
    if not strictpath.exists(ready):
        return None
    _move_aside(state.root / folder.HANDOVER, old)  # it names volumes of the old cluster
    for name in SETTINGS:
        if strictpath.exists(ready / name):
            (ready / name).replace(state.root / name)
    for name in (*PARTS, "images", folder.RESTORED):
        if strictpath.exists(ready / name):
            _move_aside(state.root / name, old)
            (ready / name).rename(state.root / name)
    place = None
    if any(strictpath.exists(old / name) for name in PARTS):
        kept.drop_images(old / "hosts")
        place = old.rename(kept.new_place(state, "before-restore"))
    folder.remove(scratch)
    return place


def settle(state: State) -> str:
    """Finish or discard an interrupted restore before a start. Returns a message for the user, or ""."""
    scratch = state.root / RESTORING
    if strictpath.exists(scratch / READY):
        old = finish(state)
        return "completed an interrupted restore" + (f"; the old cluster's data is in {old}" if old else "")
    if strictpath.exists(scratch) and any(strictpath.glob(state.root, "pki/*.kubeconfig")):
        folder.remove(scratch)
        return "warning: a restore was interrupted before it replaced anything, so the old cluster starts"
    return ""


def _move_aside(path: Path, old: Path) -> None:
    if os.path.lexists(path):
        old.mkdir(exist_ok=True)
        # After a kill, another command may have recreated a folder with this name.
        path.rename(unused_path(old / path.name))
