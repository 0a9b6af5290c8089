"""Detects which source files have changed, and which daemons are affected.

A snapshot holds a checksum of each file, so a file that was only touched, or edited and then restored, counts
as unchanged. File names are relative to the source root, such as `scheduler/app.py`.
"""

from __future__ import annotations

import contextlib
import functools
import importlib.util
import io
import os
import re
import zlib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path, PurePath
from typing import NamedTuple

from deploy import ROOT

SUFFIXES = (".py", ".html", ".js", ".css", ".json", ".txt")  # code, and the data that it reads
NOT_PRODUCT = ("tests", "bench")
# Imports are found without a parser, which would take seconds and fail on a file that is being edited.
PLAIN_IMPORT = re.compile(r"^[ \t]*import ([\w., ]+)", re.MULTILINE)
FROM_IMPORT = re.compile(r"^[ \t]*from ([\w.]+) import (\([^)]*|.*)", re.MULTILINE)


class Version(NamedTuple):
    """The checksum of one source file. The file is only read again when its `stamp` changes."""

    stamp: tuple[int, int]  # the time of the last change, and the size
    checksum: int


Snapshot = Mapping[str, Version]


def packages(root: Path) -> list[Path]:
    """Return the folders of the top-level Python packages, excluding tests and benchmarks."""
    folders = [marker.parent for marker in root.glob("*/__init__.py")]
    return [folder for folder in folders if folder.name not in NOT_PRODUCT]


def _source_files(folder: str | Path) -> Iterator[os.DirEntry[str]]:
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        for entry in entries:
            if entry.name.startswith(".") or entry.name == "__pycache__":  # editors keep locks in `.#x.py`
                continue
            if entry.is_dir(follow_symlinks=False):
                yield from _source_files(entry.path)
            elif entry.name.endswith(SUFFIXES):
                yield entry


def take_snapshot(root: Path = ROOT, earlier: Snapshot | None = None) -> Snapshot:
    """Compute a checksum for each source file. Files unchanged since the `earlier` snapshot are not read."""
    snapshot = {}
    for package in packages(root):
        for entry in _source_files(package):
            name = entry.path.removeprefix(f"{root}/")
            version = earlier.get(name) if earlier else None
            with contextlib.suppress(OSError):  # an editor is replacing the file
                stamp = (entry.stat().st_ctime_ns, entry.stat().st_size)
                if version is None or version.stamp != stamp:
                    with io.FileIO(entry.path) as file:  # cheap to open; `up` reads a thousand files
                        version = Version(stamp, zlib.crc32(file.readall()))
                snapshot[name] = version
    return snapshot


@functools.cache
def at_import() -> Snapshot:
    """Return a cached snapshot of the sources that this process and its forks run.

    The first call happens before any daemon is imported.
    """
    return take_snapshot()


def changed_files(old: Snapshot, new: Snapshot) -> list[str]:
    """Return the files that were added, removed or edited between two snapshots."""
    edited = {name for name in old.keys() & new.keys() if old[name].checksum != new[name].checksum}
    added_or_removed = old.keys() ^ new.keys()
    return sorted(edited | added_or_removed)


def drop_stale_bytecode(names: Iterable[str], root: Path = ROOT) -> None:
    """Remove cached bytecode that is older than its source.

    Python only compares the size and the mtime in whole seconds, so it would miss the second of two quick
    saves.
    """
    for name in names:
        source = root / name
        cache = Path(importlib.util.cache_from_source(source))
        with contextlib.suppress(OSError):
            if source.suffix == ".py" and cache.stat().st_mtime_ns < source.stat().st_mtime_ns:
                cache.unlink()


def module_of(name: str) -> str:
    """Convert the path of a Python file to its dotted module name."""
    return name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def main_module(package: str, root: Path) -> str:
    """Return the module that defines a daemon's `main`.

    For some add-ons, `package` is already that module.
    """
    is_package = (root / package.replace(".", "/")).is_dir()
    return f"{package}.app" if is_package else package


def imports_in(text: str, package: str) -> Iterator[str]:
    """Yield every name that the source text imports, even inside functions. Not all names are modules."""
    for listed in PLAIN_IMPORT.findall(text):
        yield from re.findall(r"[\w.]+", listed)
    for origin, listed in FROM_IMPORT.findall(text):
        with contextlib.suppress(ImportError):  # a relative import with too many dots
            module = importlib.util.resolve_name(origin, package)
            yield module
            yield from (f"{module}.{name}" for name in re.findall(r"\w+", listed))


class ImportGraph:
    """The import graph of Hardway's modules. Each file is read once, when it is first needed."""

    def __init__(self, root: Path = ROOT) -> None:
        self._root = root
        self._imports: dict[str, set[str]] = {}

    def used_by(self, package: str, names: Iterable[str]) -> list[str]:
        """Return the files in `names` that the daemon in `package` imports, or that are its data files."""
        names = list(names)
        if not names:
            return []
        modules = self._reachable_from({main_module(package, self._root), f"{package}.__main__"})
        return [name for name in names if self._owner_of(name) in modules]

    def _owner_of(self, name: str) -> str:
        if name.endswith(".py"):
            return module_of(name)
        for folder in PurePath(name).parents:
            if (self._root / folder / "__init__.py").exists():
                return ".".join(folder.parts)
        return name

    def _reachable_from(self, first: set[str]) -> set[str]:
        reached: set[str] = set()
        pending = set(first)
        while pending:
            module = pending.pop()
            reached.add(module)
            if module not in self._imports:
                self._imports[module] = self._read_imports(module)
            pending |= self._imports[module] - reached
        return reached

    def _read_imports(self, module: str) -> set[str]:
        path = module.replace(".", "/")
        parent = module.rpartition(".")[0]
        imported = {parent} if parent else set()
        for name, package in ((f"{path}.py", parent), (f"{path}/__init__.py", module)):
            with contextlib.suppress(OSError):  # a library, a name inside a module, or a deleted file
                imported.update(imports_in((self._root / name).read_text(errors="replace"), package))
        return imported
