"""A later download removes what a killed one has left, and nothing else."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from deploy.system import debs, unfinished


def make_old(folder: Path) -> None:
    for path in (*folder.iterdir(), folder):
        os.utime(path, (0, 0))


def test_only_an_abandoned_folder_is_removed(tmp_path: Path) -> None:
    with unfinished.folder_in(tmp_path) as abandoned, unfinished.folder_in(tmp_path) as in_use:
        of_the_user = Path(tempfile.mkdtemp(prefix=unfinished.PREFIX, dir=tmp_path))
        (of_the_user / "file").touch()
        make_old(of_the_user)
        make_old(Path(abandoned))
        with debs.workshop([tmp_path]) as new:
            assert set(tmp_path.iterdir()) == {Path(in_use), of_the_user, new}
