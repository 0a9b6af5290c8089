"""Keeps what the tests make from the releases, because a release never changes. `make clean` removes it."""

from __future__ import annotations

import fcntl
import hashlib
import shutil
from collections.abc import Callable
from pathlib import Path

from tests.support.needs import ROOT

FOLDER = ROOT / ".pytest_cache/released"


def entry(name: str, inputs: str, make: Callable[[Path], object]) -> Path:
    """Return the folder `name`, which `make` fills unless it has already done so for the same `inputs`.

    A virtual environment cannot be moved, so the folder is filled in place. It counts only once a file
    beside it has the hash of the inputs. A second process waits for the first.
    """
    folder, key = FOLDER / name, hashlib.sha256(inputs.encode()).hexdigest()
    FOLDER.mkdir(parents=True, exist_ok=True)
    with (FOLDER / f"{name}.key").open("a+") as record:
        fcntl.flock(record, fcntl.LOCK_EX)
        record.seek(0)
        if record.read() == key and folder.exists():
            return folder
        record.truncate(0)
        if folder.exists():
            shutil.rmtree(folder)
        folder.mkdir()
        try:
            make(folder)
        except BaseException:
            shutil.rmtree(folder)
            raise
        record.write(key)
    return folder
