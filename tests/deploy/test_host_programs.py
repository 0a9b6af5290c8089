"""The tools of a node in its /usr/local/bin."""

from __future__ import annotations

import subprocess
from pathlib import Path

from deploy.hosts import programs


def test_wrappers_pass_their_arguments_and_leave_other_programs_alone(tmp_path: Path) -> None:
    source, folder = tmp_path / "it's größe", tmp_path / "bin"
    source.mkdir()
    folder.mkdir()
    for name in ("crictl", "ctr", "kubectl", "pytest"):
        (source / name).write_text('#!/bin/sh\necho "$1"\n')
        (source / name).chmod(0o755)
    (folder / "kubectl").write_text("there before")

    programs.add_wrappers([source], folder)
    assert subprocess.check_output([folder / "crictl", "two words"], text=True) == "two words\n"

    (folder / "ctr").write_text("copied over ours")
    programs.remove_wrappers(folder)
    left = {file.name: file.read_text() for file in folder.iterdir()}
    assert left == {"kubectl": "there before", "ctr": "copied over ours"}
