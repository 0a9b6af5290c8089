"""Lets the tests use git on a user's checkout under sudo.

Git accepts another user's repository only if SUDO_UID names that user, and the tests run without that
variable. So the folders that git accepts with it become a `safe.directory` for the run. The setting is in a
file, because `git clone` does not pass options and GIT_CONFIG_COUNT on to the process that reads the source.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

VARIABLE = "GIT_CONFIG_SYSTEM"


def _accepted_folders(checkout: Path, uid: int) -> list[str]:
    """The work tree and the git directory, or nothing if git would refuse them to this user's sudo."""
    if shutil.which("git") is None:
        return []
    command = ["git", "-C", str(checkout), "rev-parse", "--show-toplevel", "--absolute-git-dir"]
    done = subprocess.run(command, env=os.environ | {"SUDO_UID": str(uid)}, capture_output=True, timeout=60)
    return [] if done.returncode else [os.fsdecode(line) for line in done.stdout.splitlines()]


@contextlib.contextmanager
def trusting(checkout: Path, uid: int) -> Iterator[None]:
    """During the block, every git command accepts this checkout of the user `uid`."""
    if not (folders := _accepted_folders(checkout, uid)):
        yield
        return
    settings = [("include.path", os.environ.get(VARIABLE, "/etc/gitconfig"))]
    settings += [("safe.directory", folder) for folder in (*folders, f"{folders[0]}/.git")]
    # The file is removed with the run's TMPDIR. Forks leave this block too, and must not remove it earlier.
    descriptor, file = tempfile.mkstemp(prefix="gitconfig-")
    os.fchmod(descriptor, 0o644)  # tests also run git as other users
    os.close(descriptor)
    for name, value in settings:
        subprocess.run(["git", "config", "--file", file, "--add", name, value], cwd="/", check=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(VARIABLE, file)
        yield
