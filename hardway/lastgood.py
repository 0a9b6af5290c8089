"""Keeps `down`, `clean` and `logs` working while a source file is broken by an unfinished edit.

The commands share hundreds of modules with the daemons, so a typo in any of them would break a command. When
a command imports successfully and one of its modules has changed, it imports all commands and saves their
source next to the bytecode. If a later import fails, the process re-executes itself and imports the saved
source. That fallback must not depend on any other Hardway module.
"""

from __future__ import annotations

import contextlib
import importlib.util
import json
import os
import sys
import traceback
from collections.abc import Callable, Iterator
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import CodeType
from typing import NoReturn

ROOT = Path(__file__).resolve().parent.parent
# Maps each module to its relative path and source.
SAVED = ROOT / "hardway" / "__pycache__" / "last-good-v1.json"
ERROR_VARIABLE = "HARDWAY_IMPORT_ERROR"
# These commands do not start daemons, so it is harmless if they run older code.
COMMANDS = ("down", "clean", "logs", "export-logs", "status", "list", "version")

_has_restarted = False


def _imported_files() -> dict[str, str]:
    files = {}
    for name, module in list(sys.modules.items()):
        file = getattr(module, "__file__", None) or ""
        if file.startswith(f"{ROOT}/{name.partition('.')[0]}/") and file.endswith(".py"):
            files[name] = file
    return files


def _last_change() -> float:
    return max(map(os.path.getctime, _imported_files().values()))


def save(import_began: float, import_all: Callable[[], None]) -> None:
    """Save a last-known-good copy of all commands' source code, if an imported module has changed.

    Does nothing if the directory is read-only.
    """
    from apimachinery import atomicfile

    if (ROOT / "hardway" / "packages").is_dir():
        return  # an installed package is not edited
    if not os.access(SAVED.parent if SAVED.parent.exists() else ROOT / "hardway", os.W_OK):
        return
    # If another command fails to import, keep the older copy and let this command run.
    with contextlib.suppress(Exception):
        if SAVED.exists() and SAVED.stat().st_mtime > _last_change():
            return
        import_all()
        if _last_change() >= import_began:
            return  # the file may no longer be the one that was imported
        saved = {
            name: (os.path.relpath(file, ROOT), importlib.util.decode_source(Path(file).read_bytes()))
            for name, file in _imported_files().items()
        }
        is_new_folder = not SAVED.parent.exists()
        atomicfile.write(SAVED, json.dumps(saved).encode(), durable=False)
        # When run under sudo, the owner of the source tree must still be able to delete these files.
        owner = ROOT.stat()
        for made in (SAVED, SAVED.parent) if is_new_folder else (SAVED,):
            os.chown(made, owner.st_uid, owner.st_gid, follow_symlinks=False)


def start_again(error: Exception) -> NoReturn:
    """Re-execute this process after an import error, so that it can use the last-known-good code.

    A new process is needed because some of the modules are already imported.
    """
    report = "".join(traceback.format_exception(error, limit=-1, chain=False)[1:])
    arguments = [sys.executable, *sys.orig_argv[1:]]
    os.execve(sys.executable, arguments, {**os.environ, ERROR_VARIABLE: report.rstrip()})


@contextlib.contextmanager
def late_imports() -> Iterator[None]:
    """Treat an error in the block like one of the first imports. The command must not have acted yet."""
    try:
        yield
    except Exception as error:
        if _has_restarted:
            raise
        start_again(error)


def use_saved() -> None:
    """Make later imports use the saved last-known-good source code, if a saved copy exists."""
    global _has_restarted
    _has_restarted = True
    with contextlib.suppress(OSError, ValueError):
        sys.meta_path.insert(0, _Finder(json.loads(SAVED.read_bytes())))


class _Finder:
    def __init__(self, saved: dict[str, tuple[str, str]]) -> None:
        self._saved = saved

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in self._saved:
            return None
        file, text = self._saved[name]
        loader = _Loader(name, str(ROOT / file), text)
        return importlib.util.spec_from_file_location(name, loader.path, loader=loader)


class _Loader(SourceFileLoader):
    """Loads a module from its saved source without using bytecode.

    The module keeps its real path, so that it can find its data files.
    """

    def __init__(self, name: str, path: str, text: str) -> None:
        super().__init__(name, path)
        self._text = text

    def get_code(self, fullname: str) -> CodeType:
        return compile(self._text, self.path, "exec", dont_inherit=True)
