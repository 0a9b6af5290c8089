"""Each released commit from git, with the packages of its own lock file."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

import pytest

from componentbase import installed
from tests.e2e.cluster import run
from tests.released.version import Version
from tests.support.needs import RELEASES, ROOT


def _lacking(lock: str) -> list[str]:
    """The requirements of a lock file that today's environment does not meet."""
    locked = re.findall(r"(?m)^([\w.-]+)==(\S+)", lock)
    return [f"{name}=={version}" for name, version in locked if version not in _installed(name)]


def _installed(name: str) -> list[str]:
    return [found.version for found in metadata.distributions(name=name)]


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
        run([sys.executable, "-m", "venv", "--without-pip", str(tree / ".venv")])
        made = Version(tree, python, request.param)
        if "is_another_installation" in made.page("componentbase/installed.py"):
            _lend_programs(tree / ".venv/bin")
        (packages,) = tree.glob(".venv/lib/python*/site-packages")
        (packages / "release.pth").write_text(f"{name}\n{sysconfig.get_path('purelib')}\n")
        if lacking := _lacking((tree / "requirements.lock").read_text()):
            install = ["install", "--quiet", "--no-deps", *lacking]
            run([sys.executable, "-m", "pip", "--python", python, *install], timeout=600)
        run([python, str(tree / "hatch_build.py")], timeout=300)
        yield made
