"""Checks the kernel's mount tables for containers on a simulated host that still have a folder mounted."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from pathlib import Path, PurePosixPath

from componentbase import mountinfo, wellknown
from componentbase.mountinfo import Mount
from deploy.access.control import Control, HostDown, NotResponding
from deploy.plan.state import State


def is_in_use(state: State, host: str, paths: Sequence[PurePosixPath]) -> bool:
    """Return True if a container mounts one of these host paths or anything below them. Raises OSError."""
    try:
        first = Path(f"/proc/{Control(host, state.socket(host)).pid()}")
    except HostDown as error:
        return isinstance(error, NotResponding)  # its containers may still be running
    of_the_host = mountinfo.read(first / "mountinfo")
    for process in (first / "root/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has exited
            if not (process / "root").samefile(first / "root"):
                mounts = mountinfo.read(process / "mountinfo")
                if any(shows(mount, path, of_the_host) for mount in mounts for path in paths):
                    return True
    return False


def shows(mount: Mount, path: PurePosixPath, of_the_host: Sequence[Mount]) -> bool:
    """Return True if a container's mount exposes the host path, or something below it."""
    if f"{wellknown.KUBELET_ROOT}/" in str(mount.place):
        return False  # a storage driver sees the kubelet's mounts for all pods, and uses none of them
    above = [each for each in of_the_host if path.is_relative_to(each.place)]
    nearest = max(reversed(above), key=lambda each: len(each.place.parts))
    folder = nearest.root / path.relative_to(nearest.place)
    return mount.device == nearest.device and mount.root.is_relative_to(folder)
