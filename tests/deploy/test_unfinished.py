"""A later download removes what a killed one has left, and nothing else."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from deploy.system import debs, unfinished


def test_only_an_abandoned_folder_is_removed(tmp_path: Path) -> None:
    abandoned = Path(tempfile.mkdtemp(prefix=unfinished.PREFIX, dir=tmp_path))
    in_use = Path(tempfile.mkdtemp(prefix=unfinished.PREFIX, dir=tmp_path))
    of_the_user = tmp_path / "unfinished-work"
    of_the_user.mkdir()
    for folder in (abandoned, of_the_user):
        (folder / "file").touch()
        os.utime(folder, (0, 0))
    with debs.workshop([tmp_path]) as new:
        assert set(tmp_path.iterdir()) == {in_use, of_the_user, new}
