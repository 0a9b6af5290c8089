"""A test names its needs with `@pytest.mark.needs("root", "nft")`, or with `require(...)`.

A need is a name of the tables below, an absolute path, or else a program, such as `helm` or `etcd>=3.5`.
A test fails if a program or file is missing. It is skipped only for a trait that no set-up can give.

A program of `tests/programs/pins.py` is on the PATH only while a test or fixture that names it runs.
A newer real daemon on your own PATH takes its place.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from componentbase import installed
from deploy.system import kernel, pinned
from tests.programs import go, identity, pins

ROOT = Path(__file__).resolve().parents[2]
RELEASES = (
    "c2e36aa",
    "aa5f57c",
    "a82b17a9",
    "7acfdb7b",
    "3a829118",
    "e8a527a5",
    "9974761b",
    "cf0b0b43",
    "7f042231",
    "85d997a7",
    "0e119518",
    "a73b6e63",
)
"""The commit of each release, oldest first. The data that any of them has stored must still open."""
PROMISED = "0e119518"
"""Release 0.9.0. What its manual shows must work, or have an upgrade step in the changelog."""
NOBODY = 65534
PREFIX = "needs "


def _has_history() -> bool:
    argv = ["git", "-C", str(ROOT), "rev-list", "--no-walk", *RELEASES, "--"]
    return bool(shutil.which("git")) and subprocess.run(argv, capture_output=True).returncode == 0


def _has_cgroups() -> bool:
    from kubelet.embedded import isolation

    return bool(isolation.examine().limits)


def _has_seccomp_profile() -> bool:
    from kubelet.embedded import seccomp

    return seccomp.known()


def _succeeds(command: list[str], account: int | None = None) -> bool:
    try:
        subprocess.run(command, user=account, group=account, capture_output=True, timeout=60, check=True)
    except OSError, subprocess.CalledProcessError:
        return False
    return True


def _has_privileges() -> bool:
    """The root of a plain container has the user ID 0 too, but may neither mount nor make a network."""
    return _succeeds(["unshare", "--net", "--pid", "--fork", "--mount-proc", "true"]) and os.geteuid() == 0


def _has_user_namespaces() -> bool:
    """Ubuntu denies them only to ordinary users, so root tries as one."""
    command = ["unshare", "--map-root-user", "--mount", "--net", "true"]
    return _succeeds(command, account=NOBODY if os.geteuid() == 0 else None)


def _has_bridge_filter() -> bool:
    """The kernel does not load this module by itself, so the tests load it as `hardway up` does."""
    kernel.load_bridge_filter()
    return kernel.filters_bridges()


def _has_nftables_for_bridges() -> bool:
    rules = "add table bridge t; add chain bridge t c; add rule bridge t c meta ibrname x"
    return _succeeds(["unshare", "--net", "nft", rules])


TRAITS: Mapping[str, Callable[[], bool]] = {
    "br_netfilter": _has_bridge_filter,
    "bridge-nftables": _has_nftables_for_bridges,
    "cgroup-limits": _has_cgroups,
    "freezer-v1": Path("/sys/fs/cgroup/freezer/cgroup.procs").exists,
    "glibc": lambda: hasattr(ctypes.CDLL(None), "malloc_trim"),
    "guest": Path("/etc/hardway-test-guest").exists,  # in a virtual machine of `make test-guest`
    "HARDWAY_LONG=1": lambda: os.environ.get("HARDWAY_LONG") == "1",
    "ipv6": lambda: Path("/proc/net/if_inet6").exists() and bool(Path("/proc/net/if_inet6").read_text()),
    "ipvs": Path("/proc/net/ip_vs").exists,
    "seccomp-profile": _has_seccomp_profile,
    "store-in-memory": lambda: not os.environ.get("HARDWAY_ETCD_SERVERS"),
    "tun": lambda: os.access("/dev/net/tun", os.R_OK | os.W_OK),
    "x86-64": lambda: os.uname().machine == "x86_64",
}
"""Abilities of the kernel and the C library, and options of the run. Without one, a test is skipped."""

PRIVILEGES: Mapping[str, Callable[[], bool]] = {
    "root": _has_privileges,
    "user-namespaces": _has_user_namespaces,
    "/dev/loop-control": Path("/dev/loop-control").exists,
}
"""The kernel denies these to some users and containers. A test is skipped then, but fails in CI."""

FILES: Mapping[str, Callable[[], bool]] = {
    "apt": lambda: shutil.which("apt-get") is not None,
    "busybox": lambda: installed.busybox() is not None,
    "client-go": lambda: pins.gopath() is not None,
    "git-history": _has_history,
    "systemd": Path("/usr/lib/systemd/systemd").exists,
}
"""Programs and files that are not found by their name on the PATH."""

IMPLIED = {"client-go": ("go",), "kube-apiserver": ("etcd>=3.5",), "ipvs": ("ipvsadm",)}
"""The needs that come with another one. With an older etcd, kube-apiserver serves no watch lists."""
FETCHED = set(pins.NEEDS)

scopes: list[contextlib.ExitStack] = []
"""The running test, and the fixtures that are being set up. The last one undoes what `require` does."""


@functools.cache
def is_met(need: str) -> bool:
    if check := TRAITS.get(need) or PRIVILEGES.get(need) or FILES.get(need):
        return check()
    if need.startswith("/"):
        return Path(need).exists()
    if need in pins.IMAGES:
        return pinned.folder_of(pins.IMAGES[need]).exists()
    if pins.path_entry(need):
        return True
    program, _, least = need.partition(">=")
    return shutil.which(program) is not None and (not least or version_of(program) >= identity.numbers(least))


def version_of(need: str) -> tuple[int, ...]:
    """The major and minor version of the program that a test with this need gets, such as (1, 37)."""
    program = shutil.which(need.partition(">=")[0], path=pins.path_entry(need))
    return identity.version(Path(program)) if program else ()


def require(*needs: str) -> None:
    """Fail or skip the test unless every need is met, and put the fetched programs on the PATH."""
    named = list(dict.fromkeys(each for need in needs for each in (need, *IMPLIED.get(need, ()))))
    lacking = [need for need in named if not is_met(need)]
    excuses = TRAITS.keys() | (() if os.environ.get("CI") else PRIVILEGES.keys())
    if excused := [need for need in lacking if need in excuses]:
        pytest.skip(PREFIX + ", ".join(excused))
    if lacking:
        advice = "; `make programs` fetches the real programs" if FETCHED.intersection(lacking) else ""
        pytest.fail(f"missing: {', '.join(lacking)}{advice}", pytrace=False)
    for need in named:
        if folder := pins.path_entry(need):
            os.environ["PATH"] = f"{folder}{os.pathsep}{os.environ['PATH']}"
            scopes[-1].callback(_leave_path, str(folder))
    # `hardway envtest` gives our daemons these names, and its folder may be on a developer's PATH.
    for program in identity.GO_PACKAGES.keys() & {need.partition(">=")[0] for need in named}:
        identity.assert_real_file(program, str(shutil.which(program)))
    if "go" in named:
        patch = scopes[-1].enter_context(pytest.MonkeyPatch.context())
        for name, value in go.settings().items():
            patch.setenv(name, value)


def _leave_path(folder: str) -> None:
    entries = os.get_exec_path()
    with contextlib.suppress(ValueError):
        entries.remove(folder)
    os.environ["PATH"] = os.pathsep.join(entries)
