"""Keeps the data of hosts that are gone, in `<state>/kept/`. Only `clean` and the user delete it.

It removes what is known to be the node's own, and keeps all the rest. A list of volumes would miss the
hostPath of a pod that has been deleted.
"""

from __future__ import annotations

import itertools
import os
from pathlib import Path, PurePosixPath

from deploy.inventory import places
from deploy.inventory.folders import Inventory
from deploy.plan import folder
from deploy.plan.state import State

KEPT = "kept"
# The runtimes' copies of images take most of a host's space, and can be made anew.
_IMAGES = ("var-lib/containerd", "var-lib/embedded")
_DATA_PARTS = ("var-lib", "var-log", "root")


def new_place(state: State, name: str) -> Path:
    """A path in `kept/` that is still free. Raises OSError."""
    (state.root / KEPT).mkdir(mode=0o700, exist_ok=True)
    names = itertools.chain([name], (f"{name}.{number}" for number in itertools.count(2)))
    return next(path for path in (state.root / KEPT / each for each in names) if not os.path.lexists(path))


def keep_worker(inventory: Inventory, name: str) -> Path | None:
    """Remove the folder of a worker that is down, but for its data. Returns the place of that, if any.

    Raises NotOurs, OSError.
    """
    state, base = inventory.state, inventory.state.host(name)
    if not base.exists():
        return None
    own = [path for path in base.iterdir() if path.name not in _DATA_PARTS]
    own += [base / places.folder_of(path) for path in places.OF_THE_NODE]
    own += [path for path in base.glob("var-log/*.log*") if path.is_file()]
    paths = (volume.path for volume in inventory.volumes if volume.path and not volume.is_of_a_node)
    used = [base / places.folder_of(PurePosixPath("/", path)) for path in paths]
    for path in own:
        if any(each.is_relative_to(path) for each in used):
            continue  # such as a volume in /etc
        if path.parent.resolve() == path.parent and path.parent.is_dir():  # a link would lead to the machine
            folder.remove(path)
    if not _has_files(base):
        folder.remove(base)
        return None
    return base.rename(new_place(state, name))


def _has_files(top: Path) -> bool:
    return any(files for _, _, files in os.walk(top))


def drop_images(hosts: Path) -> None:
    """Remove the runtimes' images from the folders of a replaced cluster's hosts. Raises NotOurs, OSError."""
    for part in _IMAGES:
        for path in hosts.glob(f"*/{part}"):
            folder.remove(path)
