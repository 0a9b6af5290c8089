"""Run the apiserver's tests on the real etcd: `python -m tests.apiserver.on_etcd [arguments of pytest]`."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from deploy.system import packages
from tests.etcdlite.server import members
from tests.support.launcher import ROOT


def main(arguments: list[str]) -> int:
    """Start a member, run the tests with it, and stop it. The exit status is pytest's."""
    packages.extend_path()
    if packages.which("etcd") is None:
        print("these tests need etcd; `hardway install-packages --tests` provides it", file=sys.stderr)
        return 2
    with (
        tempfile.TemporaryDirectory(prefix="hardway-etcd-") as folder,
        members.serving("etcd", Path(folder)) as url,
    ):
        command = [sys.executable, "-m", "pytest", "-q", *(arguments or ["tests/apiserver"])]
        return subprocess.run(
            command, cwd=ROOT, env={**os.environ, "HARDWAY_ETCD_SERVERS": url}, check=False
        ).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
