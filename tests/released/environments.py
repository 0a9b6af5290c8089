"""Builds a released commit from git, with the libraries of its own lock file.

The releases up to 0.9.0 run on the system's Python. They pin the same version of each library, so their
libraries are installed once, and each environment has hard links to them.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

from componentbase import installed
from tests.e2e.cluster import run
from tests.released import cache
from tests.released.version import Version
from tests.support.needs import RELEASES, ROOT

SYSTEM_PYTHON = "/usr/bin/python3"
EARLY = RELEASES[: RELEASES.index("0e119518") + 1]
# The first release uses these, and 0.9.0 does not. The rest of the first lock file is for development.
DROPPED_LIBRARIES = re.compile(r"(?m)^(?:cel-expr-python|lightkube-models|pyroute2)==[^\\\n]+")
# Importing them compiles the modules that the daemons use, which are a small share of all.
LARGE_LIBRARIES = "cryptography.x509, fastapi, grpc.aio, httpx, jwt, numpy, prometheus_client, uvicorn, yaml"
UNPACKED = re.compile(r"share/hardway/(?:debs|programs)/[\w-]+")
KEEP_BYTECODE = ("env", "PYTHONDONTWRITEBYTECODE=")
INPUTS = f"{ROOT} {sys.version} {Path(__file__).read_text()}"


def built(commit: str) -> Version:
    tree = cache.entry(commit, f"{INPUTS} {installed.busybox()}", partial(_build, commit))
    return Version(tree, str(tree / ".venv/bin/python"), commit)


def _build(commit: str, tree: Path) -> None:
    archive = subprocess.check_output(["git", "-C", str(ROOT), "archive", commit, ":!tests", ":!bench"])
    subprocess.run(["tar", "-x", "-C", str(tree)], input=archive, check=True)
    if busybox := installed.busybox():
        _point_to_busybox(tree, busybox)
    source = EARLY[-1] if commit in EARLY else commit
    libraries = cache.entry(f"{source}-libraries", INPUTS, partial(_install_libraries, source))
    python = _new_environment(commit, tree / ".venv")
    run(["cp", "--archive", "--link", str(libraries / "lib"), str(tree / ".venv")])
    (packages,) = tree.glob(".venv/lib/python*/site-packages")
    (packages / "release.pth").write_text(f"{tree}\n")
    if "is_another_installation" in Version(tree, python).page("componentbase/installed.py"):
        _lend_programs(tree / ".venv")
    run([*KEEP_BYTECODE, python, str(tree / "hatch_build.py")], timeout=300)


def _new_environment(commit: str, folder: Path) -> str:
    run([SYSTEM_PYTHON if commit in EARLY else sys.executable, "-m", "venv", "--without-pip", str(folder)])
    return str(folder / "bin/python")


def _lock_file(commit: str) -> str:
    return run(["git", "-C", str(ROOT), "show", f"{commit}:requirements.lock"], warnings=False)


def _install_libraries(commit: str, folder: Path) -> None:
    python, lock = _new_environment(commit, folder), folder / "requirements.lock"
    lock.write_text(_lock_file(commit))
    install = [sys.executable, "-m", "pip", "--python", python, "install", "-q", "--no-deps", "--no-compile"]
    run([*install, "-r", str(lock)], timeout=600)
    if commit in EARLY:
        run([*install, *DROPPED_LIBRARIES.findall(_lock_file(EARLY[0]))], timeout=600)
    run([*KEEP_BYTECODE, python, "-c", f"import {LARGE_LIBRARIES}"])


def _point_to_busybox(tree: Path, busybox: Path) -> None:
    """The releases installed busybox, and know only its place in /bin. Today's set-up unpacks it."""
    for source in tree.glob("deploy/**/*.py"):
        source.write_text(source.read_text().replace('"/bin/busybox"', repr(str(busybox))))


def _lend_programs(environment: Path) -> None:
    """Give a release today's unpacked programs, in its own environment.

    Since 0.9.0 it uses no others, and since 0.10.0 its hosts see no others.
    """
    record = Path(sys.prefix, "bin", installed.RECORD)
    if not record.exists():
        return
    shutil.copy(record, environment / "bin")
    folders = set()
    for name in record.read_text().split():
        ours, lent = record.with_name(name), environment / "bin" / name
        text = str(ours.readlink()) if ours.is_symlink() else ours.read_text()
        folders.update(UNPACKED.findall(text))
        text = text.replace(sys.prefix, str(environment))
        if ours.is_symlink():
            lent.symlink_to(text)
        else:
            lent.write_text(text)
            lent.chmod(0o755)
    run(["env", "-C", sys.prefix, "cp", "--archive", "--link", "--parents", *folders, str(environment)])
