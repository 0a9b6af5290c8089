"""Each released commit from git, on the system's Python and with the packages of its own lock file."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from componentbase import installed
from tests.e2e.cluster import run
from tests.released.version import Version
from tests.support.needs import RELEASES, ROOT

SYSTEM_PYTHON = "/usr/bin/python3"


def _point_to_busybox(tree: Path, busybox: Path) -> None:
    """The releases installed busybox, and know only its place in /bin. Today's set-up unpacks it."""
    for source in tree.glob("deploy/**/*.py"):
        source.write_text(source.read_text().replace('"/bin/busybox"', repr(str(busybox))))


def _lend_programs(folder: Path) -> None:
    """Link today's unpacked programs into a release's environment, because 0.9.0 uses only its own."""
    ours = Path(sys.executable).parent
    if (record := ours / installed.RECORD).exists():
        shutil.copy(record, folder)
        for name in record.read_text().split():
            (folder / name).symlink_to(ours / name)


def pytest_itemcollected(item: pytest.Item) -> None:
    """The tests of one release run in one worker, so that it is built only once."""
    if hasattr(item, "callspec") and "release" in item.callspec.params:
        item.add_marker(pytest.mark.fork_group(item.callspec.params["release"]))


@pytest.fixture(scope="session", params=RELEASES)
def release(request: pytest.FixtureRequest) -> Iterator[Version]:
    with tempfile.TemporaryDirectory(prefix="hardway-released-") as name:
        tree = Path(name)
        archive = subprocess.check_output(["git", "-C", str(ROOT), "archive", request.param])
        subprocess.run(["tar", "-x", "-C", name], input=archive, check=True)
        if busybox := installed.busybox():
            _point_to_busybox(tree, busybox)
        python = str(tree / ".venv/bin/python")
        run([SYSTEM_PYTHON, "-m", "venv", "--without-pip", str(tree / ".venv")])
        made = Version(tree, python, request.param)
        if "is_another_installation" in made.page("componentbase/installed.py"):
            _lend_programs(tree / ".venv/bin")
        (packages,) = tree.glob(".venv/lib/python*/site-packages")
        (packages / "release.pth").write_text(f"{name}\n")
        install = ["install", "--quiet", "--no-deps", "--no-compile", "-r", str(tree / "requirements.lock")]
        run([sys.executable, "-m", "pip", "--python", python, *install], timeout=600)
        run([python, str(tree / "hatch_build.py")], timeout=300)
        yield made
