"""Lets the real systemd check unit files, even on a machine where it is not installed."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterable
from pathlib import Path

from deploy.system import debs

PROGRAM = "usr/bin/systemd-analyze"


def verify(files: Iterable[Path]) -> subprocess.CompletedProcess[str]:
    """Run `systemd-analyze verify`. Set-up has downloaded the package if the machine lacks it."""
    tree = Path("/") if Path("/", PROGRAM).exists() else debs.unpacked("systemd")
    environment = dict(os.environ)
    if tree != Path("/"):
        for name, pattern in (
            ("LD_LIBRARY_PATH", "lib/*-linux-*"),
            ("SYSTEMD_UNIT_PATH", "lib/systemd/system"),
        ):
            places = [*tree.glob(pattern), *tree.glob(f"usr/{pattern}")]
            private = [place / "systemd" for place in places if (place / "systemd").is_dir()]
            environment[name] = os.pathsep.join(map(str, places + private))
    command = [tree / PROGRAM, "verify", "--man=no", *files]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
