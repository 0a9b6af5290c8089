"""Folders for unfinished work, which disappear even if the command is killed with SIGKILL.

Unlike a file, a folder cannot be created without a name. So a shell in its own session, the guard, waits
until this process closes a pipe or dies, and then deletes whatever is left. The folder is the guard's working
directory, so the guard never touches another folder that has taken the same path.
"""

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from componentbase import interrupts

_GUARD = """
trap '' HUP INT TERM
read -r _
[ . -ef "$1" ] && [ ! -e "$2" ] && find . -xdev -mindepth 1 -delete && [ -z "$3" ] && rmdir "$1"
"""


@contextlib.contextmanager
def guarded(path: Path, *, unless: str = "", as_marker: bool = False) -> Iterator[None]:
    """Delete a folder that this process has just created, unless the block has removed or renamed it.

    Nothing is deleted if the folder contains the name `unless`. With `as_marker`, the empty folder stays.
    """
    words = [
        "/bin/sh",
        "-c",
        _GUARD,
        "hardway-guard",
        str(path.absolute()),
        unless,
        "yes" if as_marker else "",
    ]
    with contextlib.ExitStack() as stack:
        with interrupts.deferred():
            guard = subprocess.Popen(
                words,
                cwd=path,
                env={"PATH": os.defpath},
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
            stack.callback(guard.communicate, b"\n")  # a forked child may still have the pipe open
        yield


@contextlib.contextmanager
def folder(parent: Path | None = None, prefix: str = "hardway-") -> Iterator[Path]:
    """Yield a private temporary folder, by default among the system's temporary files. Raises OSError."""
    with contextlib.ExitStack() as stack:
        with interrupts.deferred():
            path = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=prefix, dir=parent)))
            stack.enter_context(guarded(path))
        yield path


@contextlib.contextmanager
def output_folder(target: Path) -> Iterator[Path]:
    """Yield a private folder whose content appears in `target` only if the block succeeds.

    `target` must be absent or an empty folder. Raises OSError.
    """
    if os.path.lexists(target):  # it may be a mount point, or the user's working directory
        with folder(target, ".unfinished-") as path:
            yield path
            with interrupts.deferred():
                for entry in list(path.iterdir()):
                    entry.rename(target / entry.name)
    else:
        target.parent.mkdir(parents=True, exist_ok=True)
        with folder(target.parent, ".unfinished-") as path:
            yield path
            path.rename(target)
