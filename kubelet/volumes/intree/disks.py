"""File systems on block devices: made, mounted and expanded. Blocking; the functions raise OSError."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from componentbase import linux
from componentbase.mountinfo import UMOUNT_NOFOLLOW
from kubelet.volumes.intree.tools import ToolError, run

USUAL = "ext4"
NOTHING_FOUND = 2  # blkid(8)


def content(device: Path) -> str:
    """The type of the file system on a device; "" if the device is blank."""
    with device.open("rb") as disk:
        disk.read(1)  # blkid takes a device that it cannot read for a blank one
    message = run("blkid", "--probe", "--output", "export", device, good=(0, NOTHING_FOUND))
    found = dict(line.partition("=")[::2] for line in message.splitlines())
    if "PTTYPE" in found and "TYPE" not in found:
        raise ToolError(f"{device} has a partition table, and is not formatted")
    return found.get("TYPE", "")


def mount(device: Path, wanted: str, options: Sequence[str], path: Path, others: Iterable[Path]) -> None:
    """Mount a device at `path`, with a file system of the type `wanted`, or any if that is "".

    Only a blank device is formatted. `others` are mounts of other pods.
    """
    if not re.fullmatch(r"[a-z0-9]*", wanted):
        raise ToolError(f"fsType {wanted!r} is not the name of a file system")
    shared = next((each for each in others if each.stat().st_dev == device.stat().st_rdev), None)
    if shared is not None and "ro" in options:  # the kernel refuses that beside a mount for writing
        run("mount", "--bind", "--read-only", shared, path)
        return
    kind = content(device)
    if not kind and "ro" in options:
        raise ToolError(f"{device} has no file system, and a read-only volume is not formatted")
    if not kind:
        kind = wanted or USUAL
        run(f"mkfs.{kind}", *(("-F", "-m0") if kind.startswith("ext") else ()), device)
    if wanted not in ("", kind):
        raise ToolError(f"{device} has {kind}, not {wanted}")
    access = "--read-only" if "ro" in options else "--read-write"  # `mount` must not fall back by itself
    run("mount", access, "--types", kind, "--options", ",".join(options) or "defaults", device, path)


def unmount(path: Path) -> None:
    """Unmount a file system, and wait until all of it is written."""
    linux.unmount(path, UMOUNT_NOFOLLOW)


def grow(device: Path, path: Path) -> None:
    """Let the file system that is mounted at `path` fill its device."""
    kind = content(device)
    if kind in ("ext3", "ext4"):
        run("resize2fs", device)
    elif kind == "xfs":
        run("xfs_growfs", "-d", path)
    else:
        raise ToolError(f"expanding {kind} is not supported, only ext3, ext4 and xfs are")
