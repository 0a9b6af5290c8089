"""Downloads a recent kubectl and containerd if the machine's versions are missing or too old.

For the tests, it also downloads etcd 3.5 if the machine's version is newer.

The programs go into Hardway's own environment, which comes first in its search path. The machine's programs
are not changed.
"""

from __future__ import annotations

import os
import platform
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from deploy.system import apt, debs, packages, pinned, searchpath

Version = tuple[int, ...]  # major and minor version, or () if the program is missing or broken


@dataclass(frozen=True)
class Program:
    """A program that Hardway can download, with its version and source package."""

    name: str
    version: Version
    source: pinned.Source
    path: str  # in the package
    is_optional: bool = False  # an older version works too, so a failed download is not reported


# These Debian 13 builds only need glibc 2.34, which Debian 12 and Ubuntu 22.04 provide. This containerd works
# with the runc 1.1 of those releases.
CONTAINERD = Program("containerd", (1, 7), pinned.CONTAINERD, "usr/bin/containerd")
KUBECTL_OF_DEBIAN = Program("kubectl", (1, 32), pinned.CLIENT_OF_DEBIAN, "usr/bin/kubectl")
KUBECTL = Program("kubectl", (1, 34), pinned.CLIENT, "bin/kubectl")
# Only this one is within kubectl's supported skew of one minor version.
NEWEST_KUBECTL = Program("kubectl", (1, 36), pinned.NEWEST_CLIENT, "usr/bin/kubectl", is_optional=True)
# The tests compare with `etcdctl snapshot restore` and the v2 API, which etcd 3.6 has dropped.
ETCD_FOR_TESTS = Program("etcd", (3, 5), pinned.ETCD, "usr/bin/etcd")
VERSION_ARGUMENTS = {
    "containerd": ("--version",),
    "kubectl": ("version", "--client"),
    "etcd": ("--version",),
    "etcdctl": ("version",),
}


def programs() -> list[Program]:
    """Return the programs that can be downloaded for this machine."""
    has_conda = platform.machine() == pinned.CONDA_MACHINE
    if shutil.which("apt-get") is None:
        return [KUBECTL] if has_conda else []
    return [KUBECTL if has_conda else KUBECTL_OF_DEBIAN, NEWEST_KUBECTL, CONTAINERD]


def bring(program: Program, step: Callable[[str], None]) -> str:
    """Download a program unless the version in use is recent enough. Returns a warning on failure, or ""."""
    in_use = packages.which(program.name)
    if _version(_system_copy(program.name)) > _version(in_use):
        _withdraw(program)
        in_use = packages.which(program.name)
    if _version(in_use) >= program.version:
        return ""
    return _add(program, step)


def bring_etcd_for_tests(step: Callable[[str], None]) -> str:
    """Download etcd and etcdctl 3.5 if either one in use is newer. Returns a warning on failure, or ""."""
    in_use = max(_version(packages.which(name)) for name in ("etcd", "etcdctl"))
    return _add(ETCD_FOR_TESTS, step) if in_use > ETCD_FOR_TESTS.version else ""


def _add(program: Program, step: Callable[[str], None]) -> str:
    """Download a program, and put its package first in the search path. Returns a warning on failure."""
    step(f"fetching {program.name}")
    try:
        tree, place = _fetch(program)
        packages.says(tree / program.path, *VERSION_ARGUMENTS[program.name])  # it may need a newer libc
        searchpath.add_to_path(tree, place)
    except (pinned.FetchError, debs.DebError, OSError) as error:
        if program.is_optional:
            return ""
        wanted = ".".join(map(str, program.version))
        return (
            f"cannot fetch {program.name} {wanted}, so the machine's version is used, if there is one: "
            f"{error}"
        )
    return ""


def _fetch(program: Program) -> tuple[Path, Path]:
    """Download a program. Returns its unpacked directory and the entry of `debs.folders` it belongs to."""
    if program == CONTAINERD and packages.version_in(apt.candidate(program.name)) >= program.version:
        tree = debs.fetched(program.name)  # the distribution's build fits best, and may be newer
        return tree, tree.parent
    tree = pinned.fetch(program.source)
    return tree, next(place for place in debs.folders() if tree.is_relative_to(pinned.home(place)))


def _version(file: str | None) -> Version:
    if file is None:
        return ()
    try:
        return packages.version_in(packages.says(file, *VERSION_ARGUMENTS[Path(file).name]))[:2]
    except OSError:
        return ()


def _system_copy(name: str) -> str | None:
    """Return the path of the machine's own copy of a program, ignoring copies that Hardway downloaded."""
    for folder in os.get_exec_path():
        file = shutil.which(name, path=folder)
        if file and not searchpath.is_ours(Path(file)):
            return file
    return None


def _withdraw(program: Program) -> None:
    """Remove a downloaded program from the search path, with the rest of its package (containerd's shims)."""
    for folder in searchpath.folders():
        ours = folder / program.name
        if ours.is_symlink() and searchpath.is_ours(ours) and os.access(folder, os.W_OK):
            package = ours.readlink().parent
            for link in list(folder.iterdir()):
                if link.is_symlink() and link.readlink().parent == package:
                    searchpath.remove(link)
