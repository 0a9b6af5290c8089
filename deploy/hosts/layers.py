"""Plans how a host sees each of the machine's file systems. Pure, except for the `entries` callback."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from componentbase.mountinfo import Mount

ROOT = Path("/")
# Kernel pseudo file systems and automount points, which contain no ordinary files.
WITHOUT_FILES = frozenset(
    {
        "autofs",
        "binfmt_misc",
        "bpf",
        "cgroup",
        "cgroup2",
        "devpts",
        "devtmpfs",
        "mqueue",
        "nsfs",
        "proc",
        "sysfs",
    }
)


class Way(enum.Enum):
    """How a path of the machine appears on a host."""

    COVERED = "an overlay: the machine's files below, the host's changes above"
    READ_ONLY = "as it is, without writing"
    REBUILT = "a new folder, whose entries are layers of their own"


@dataclass(frozen=True, slots=True)
class Layer:
    """One path of the machine, how it appears on a host, and the machine's mount that contains it."""

    path: Path
    way: Way
    mount: Mount


def visible(mounts: Sequence[Mount]) -> list[Mount]:
    """Return the mounts that are not hidden by another mount, outermost first."""
    numbers = {mount.number for mount in mounts}
    children: dict[int, list[Mount]] = {}
    for mount in mounts:
        is_top = mount.parent not in numbers or mount.parent == mount.number
        children.setdefault(-1 if is_top else mount.parent, []).append(mount)
    found, waiting = [], list(children.get(-1, ()))
    while waiting:
        mount = waiting.pop()
        inner = {child.place: child for child in children.get(mount.number, ())}
        if mount.place not in inner:
            found.append(mount)
        waiting += [child for place, child in inner.items() if inner.keys().isdisjoint(place.parents)]
    return sorted(found, key=lambda mount: mount.place.parts)


def is_below(path: Path, tops: Iterable[str | Path]) -> bool:
    """Return True if the path equals or is below one of `tops`."""
    return any(path.is_relative_to(top) for top in tops)


def plan(
    mounts: Sequence[Mount],
    tops: Sequence[Path],
    replaced: Sequence[str],
    entries: Callable[[Path], Iterable[Path]] | None = None,
    apart: Sequence[Path] = (),
) -> list[Layer]:
    """Plan the layers that expose `tops` and their submounts, outermost first, except `replaced` paths.

    An overlay shows a single file system, without its submounts. A user namespace must not reveal files that
    a mount hides, so in a user namespace the kernel refuses to overlay a folder that has submounts. If
    `entries` (a function that lists a folder) is given, such folders and those in `apart` are rebuilt entry
    by entry.
    """
    shown = {mount.place: mount for mount in visible(mounts)}
    with_mounts = {(mount.parent, folder) for mount in mounts for folder in mount.place.parents}

    def layers(path: Path, left_out: Sequence[str]) -> Iterator[Layer]:
        mount = next((shown[each] for each in (path, *path.parents) if each in shown), None)
        if mount is None or mount.kind in WITHOUT_FILES or is_below(path, left_out):
            return
        if entries is not None and ((mount.number, path) in with_mounts or path in apart):
            yield Layer(path, Way.REBUILT, mount)
            for entry in entries(path):
                yield from layers(entry, left_out)
        else:
            yield Layer(path, Way.COVERED if mount.writable or mount.place == ROOT else Way.READ_ONLY, mount)

    found: dict[Path, Layer] = {}
    for top in tops:
        left_out = [part for part in replaced if not top.is_relative_to(part)]
        for path in (top, *(place for place in shown if place.is_relative_to(top))):
            if path not in found:
                found |= {layer.path: layer for layer in layers(path, left_out)}
    return sorted(found.values(), key=lambda layer: layer.path.parts)
