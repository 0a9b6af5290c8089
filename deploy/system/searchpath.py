"""Adds the programs of unpacked packages to PATH by linking them next to the environment's `python`.

That folder comes first in PATH on every host, and for a user who has activated the environment.
"""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

from apimachinery import atomicfile
from componentbase import installed
from componentbase.installed import RECORD
from deploy.system import debs

PROGRAMS = ("usr/bin", "usr/sbin", "bin", "sbin")
LIBRARIES = ("usr/lib/*-linux-*", "lib/*-linux-*")


def folder_for(place: Path) -> Path:
    """Return the bin folder for the packages unpacked in `place`, which is an entry of `debs.folders`."""
    return Path(sys.executable).parent if place == debs.SHARED else place / "bin"


def folders() -> list[Path]:
    """Return all bin folders that may contain unpacked programs."""
    return [folder_for(place) for place in debs.folders()]


def has_any(folder: Path) -> bool:
    """Return True if `add_to_path` has added programs to this folder."""
    return os.access(folder / RECORD, os.R_OK)


def is_ours(program: Path) -> bool:
    """Return True if this program was added by `add_to_path`."""
    return program.name in _recorded(program.parent)


def origin(name: str) -> tuple[Path, str] | None:
    """Find an unpacked program. Returns its package's root and its path below that root, or None."""
    trees = (tree for place in debs.folders() for tree in sorted(place.glob("tree-*")))
    places = ((tree, f"{part}/{name}") for tree in trees for part in PROGRAMS)
    return next((each for each in places if os.access(each[0] / each[1], os.X_OK)), None)


def add_to_path(tree: Path, place: Path | None = None) -> Path:
    """Link an unpacked package's programs into a bin folder on PATH, and return that folder.

    Files that Hardway did not create are never replaced. `place` is the entry of `debs.folders` that the tree
    belongs to, by default its parent. Raises OSError.
    """
    folder = folder_for(place or tree.parent)
    folder.mkdir(exist_ok=True)
    settings = _settings(tree)
    for name, program in _programs(tree):
        target = folder / name
        if os.path.lexists(target) and not is_ours(target):
            continue
        _record(folder, _recorded(folder) | {name})
        target.unlink(missing_ok=True)
        if settings and program.is_file():
            target.write_text(f'#!/bin/sh\n{settings}exec {shlex.quote(str(program))} "$@"\n')
            target.chmod(0o755)
        else:
            target.symlink_to(program)
    return folder


def remove(program: Path) -> None:
    """Remove a program that `add_to_path` added. Raises OSError."""
    program.unlink()
    _record(program.parent, _recorded(program.parent) - {program.name})


def _recorded(folder: Path) -> set[str]:
    return set((folder / RECORD).read_text().split()) if has_any(folder) else set()


def _record(folder: Path, names: set[str]) -> None:
    lines = "".join(f"{name}\n" for name in sorted(names))
    atomicfile.write(folder / RECORD, lines.encode())


def _programs(tree: Path) -> Iterator[tuple[str, Path]]:
    """Yield the name and path of each program in an unpacked package, and its CNI plugin folder."""
    for part in PROGRAMS:
        for program in sorted((tree / part).glob("*")):
            if program.is_file() and program.resolve().is_relative_to(tree.resolve()):
                yield program.name, program
                if "tables-nft" in program.name:  # dpkg would select this variant as the default
                    yield program.name.replace("-nft", ""), program
    for folder in installed.CNI_FOLDERS:
        if installed.has_cni_plugins(plugins := tree / folder.lstrip("/")):
            yield "cni", plugins


def _settings(tree: Path) -> str:
    """Return the shell `export` lines that let an unpacked package's programs find its libraries."""
    libraries = [each for pattern in LIBRARIES for each in tree.glob(pattern) if any(each.glob("*.so*"))]
    extensions = [each for pattern in LIBRARIES for each in tree.glob(f"{pattern}/xtables")]
    variables = {"LD_LIBRARY_PATH": libraries, "XTABLES_LIBDIR": extensions}
    return "".join(
        f"export {name}={shlex.quote(os.pathsep.join(map(str, places)))}\n"
        for name, places in variables.items()
        if places
    )
