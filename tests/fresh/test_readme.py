"""An ordinary user with sudo follows the README, unchanged, on a system that has only what it asks for.

The user clones the last commit, so changes that are not committed are not tested.
The tests of `make test` also run outside this system. So it runs only those that depend on the build of
Python, and a sample of the others; with HARDWAY_LONG=1, all of them.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.system import cgroups
from hardway.labs.session import Session, SessionLost
from tests.fresh import build, login
from tests.support import readme, seeds
from tests.support.needs import ROOT

ABOUT_THE_INTERPRETER = (
    "tests/componentbase/test_tls_like_go.py",
    "tests/controllers/test_controllers_cronjob.py",
    "tests/deploy/test_host_tree.py",
    "tests/deploy/test_python_image.py",
    "tests/etcdlite/consensus/test_node.py",  # asyncio's own code must not count as blocking product code
    "tests/hardway/test_environment.py",
)
SAMPLED_FILES = 20
BLOCK_TIMEOUT = 3600.0
SAMPLE_SECONDS = 0.1
CLONE = f"git -c init.defaultBranch=main -c advice.detachedHead=false clone -q {build.BUNDLE} && cd hardway"
DISCONNECT = f"sudo ip link set {login.INTERFACE} down"
# `bare up` only warns if a service of a host has failed.
LOG_IN_TO_A_HOST = readme.Block("hardway bare exec jumpbox -- ssh root@10.240.0.10 hostname", "server")
# The README names these targets in its text. After them, the user can delete the checkout.
RESTART_AND_CLEAN_UP = """\
hardway bare clean
make down
sudo make up
kubectl rollout status deployment/web
make clean
git diff --exit-code
cd && rm -rf hardway
"""

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(8),
    pytest.mark.needs("root", "tun", "apt", "git", "mmdebstrap", "slirp4netns"),
    pytest.mark.timeout(2 * BLOCK_TIMEOUT),
]


class TmpGauge:
    """Samples how many bytes the /tmp of a running system holds."""

    def __init__(self, folder: Path) -> None:
        inside = cgroups.processes(cgroups.find(), login.cgroup_of(folder))
        tree = next(root for pid in inside if (root := Path(f"/proc/{pid}/root")).samefile(folder / "root"))
        self._tmp = os.open(tree / "tmp", os.O_PATH)
        self._closed = threading.Event()
        self.peak = self.used()
        self._sampler = threading.Thread(target=self._sample)
        self._sampler.start()

    def used(self) -> int:
        status = os.statvfs(self._tmp)
        assert status.f_blocks * status.f_frsize == login.TMP_BYTES
        return (status.f_blocks - status.f_bfree) * status.f_frsize

    def _sample(self) -> None:
        while not self._closed.wait(SAMPLE_SECONDS):
            self.peak = max(self.peak, self.used())

    def close(self) -> None:
        self._closed.set()
        self._sampler.join()
        os.close(self._tmp)


@contextlib.contextmanager
def terminal_of(folder: Path) -> Iterator[Session]:
    """Start the system. FOLDER/terminal.log gets the output while the commands run."""
    logged = ["bash", "-c", '"$@" 2>&1 | tee "$0"', str(folder / "terminal.log")]
    argv = [*logged, sys.executable, "-m", "tests.fresh.login", str(folder)]
    terminal = Session(argv, environment=os.environ, directory=str(ROOT))
    try:
        yield terminal
    except SessionLost:
        print(*(folder / "terminal.log").read_text(errors="replace").splitlines()[-100:], sep="\n")
        raise
    finally:
        terminal.abandon()
        login.power_off(folder)


def selected_tests(clone: Path) -> str:
    """The value of the Makefile's variable ONLY."""
    files = sorted(str(file.relative_to(clone)) for file in clone.glob("tests/**/test_*.py"))
    return (
        ""
        if seeds.IS_LONG
        else " ".join(sorted({*ABOUT_THE_INTERPRETER, *seeds.sample(files, SAMPLED_FILES)}))
    )


def follow_the_readme(terminal: Session, page: str, python: str) -> list[str]:
    """Paste every block, even after a failure, since a run takes long. Returns the failures."""
    start, *examples = readme.blocks(page)
    # Only the first block may download.
    interpreter = readme.Block("realpath --relative-base=. .venv/bin/python", python)
    blocks = [start, readme.Block(DISCONNECT), interpreter, *examples, LOG_IN_TO_A_HOST]
    failures = [failure for block in blocks if (failure := readme.paste(terminal, block, BLOCK_TIMEOUT))]
    if not failures and (
        failure := readme.paste(terminal, readme.Block(RESTART_AND_CLEAN_UP), BLOCK_TIMEOUT)
    ):
        failures.append(failure)
    return failures


@pytest.mark.parametrize(
    ("system", "packages", "python"),
    [
        pytest.param("trixie", [], ".venv/python/bin/python…", id="debian-13"),
        pytest.param(
            "forky",
            ["python3-venv"],
            "/usr/bin/python…",
            id="debian-14",
            marks=pytest.mark.needs("HARDWAY_LONG=1"),
        ),
    ],
)
def test_the_readme_works(
    system: str, packages: list[str], python: str, capsys: pytest.CaptureFixture[str]
) -> None:
    # pytest's own folder may be in memory, and the system takes several GiB.
    folder = Path(tempfile.mkdtemp(prefix=f"hardway-{system}-", dir="/var/tmp"))
    print(
        f"After a failure, the system stays. To log in: sudo {sys.executable} -m tests.fresh.login {folder}"
    )
    build.build(system, folder / "root", *packages)
    began = time.monotonic()
    with terminal_of(folder) as terminal:
        assert not readme.paste(terminal, readme.Block(CLONE), BLOCK_TIMEOUT)
        clone = folder / "root/home" / build.USER / "hardway"
        assert not readme.paste(
            terminal, readme.Block(f"export ONLY='{selected_tests(clone)}'"), BLOCK_TIMEOUT
        )
        with contextlib.closing(TmpGauge(folder)) as tmp:
            failures = follow_the_readme(terminal, (clone / "README.md").read_text(), python)
            print(terminal.run("sudo du --max-depth=2 --human-readable /tmp", timeout=BLOCK_TIMEOUT).output)
            left = tmp.used()
    with capsys.disabled():
        print(
            f"\n{system}: {(time.monotonic() - began) / 60:.0f} minutes."
            f" /tmp held at most {tmp.peak >> 20} MiB, and {left >> 20} MiB at the end."
        )
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)
    shutil.rmtree(folder)
