"""What a test needs of the machine: `@pytest.mark.needs("root", "nft")`, or `require(...)` in a fixture.

A need is a name of the tables below, an absolute path, or else a program. A test whose need is not met is
skipped, and the summary lists it. In CI it fails, unless the need is a trait that no set-up can give.
"""

from __future__ import annotations

import ctypes
import functools
import json
import os
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from componentbase import installed

ROOT = Path(__file__).resolve().parents[1]
RELEASES = ("c2e36aa", "aa5f57c")
PREFIX = "needs "


def _has_history() -> bool:
    argv = ["git", "-C", str(ROOT), "rev-list", "--no-walk", *RELEASES, "--"]
    return bool(shutil.which("git")) and subprocess.run(argv, capture_output=True).returncode == 0


def _has_recent_kubectl() -> bool:
    if shutil.which("kubectl") is None:
        return False
    said = subprocess.run(["kubectl", "version", "--client", "-o", "json"], capture_output=True, check=True)
    return int(json.loads(said.stdout)["clientVersion"]["minor"].rstrip("+")) >= 25


def _has_client_go() -> bool:
    """Go, and client-go 1.31 or newer as Debian packages it, in GOPATH or in Debian's place."""
    typed = "src/k8s.io/client-go/gentype"
    places = os.environ.get("GOPATH", "/usr/share/gocode").split(os.pathsep)
    return bool(shutil.which("go")) and any(Path(each, typed).is_dir() for each in places)


def _has_cgroups() -> bool:
    from kubelet.embedded import isolation

    return bool(isolation.examine().limits)


def _has_seccomp_profile() -> bool:
    from kubelet.embedded import seccomp

    return seccomp.known()


TRAITS: Mapping[str, Callable[[], bool]] = {
    "apt": lambda: shutil.which("apt-get") is not None,
    "cgroup-limits": _has_cgroups,
    "client-go": _has_client_go,
    "freezer-v1": Path("/sys/fs/cgroup/freezer/cgroup.procs").exists,
    "git-history": _has_history,
    "glibc": lambda: hasattr(ctypes.CDLL(None), "malloc_trim"),
    "HARDWAY_LONG=1": lambda: os.environ.get("HARDWAY_LONG") == "1",
    "ipvs": lambda: Path("/proc/net/ip_vs").exists() and shutil.which("ipvsadm") is not None,
    "kubectl>=1.25": _has_recent_kubectl,
    "seccomp-profile": _has_seccomp_profile,
    "store-in-memory": lambda: not os.environ.get("HARDWAY_ETCD_SERVERS"),
    "systemd": Path("/usr/lib/systemd/systemd").exists,
    "tun": lambda: os.access("/dev/net/tun", os.R_OK | os.W_OK),
    **{
        name: lambda name=name: bool(shutil.which(name))
        for name in (
            "buildah",
            "helm",
            "mmdebstrap",
            "umoci",
            "go",
            "kube-controller-manager",
            "kube-scheduler",
        )
    },
}
"""A machine has these or not."""

PROVIDED: Mapping[str, Callable[[], bool]] = {
    "busybox": lambda: installed.busybox() is not None,
    "root": lambda: os.geteuid() == 0,
}
"""CI provides these, as it does every program and path."""


@functools.cache
def is_met(need: str) -> bool:
    if check := TRAITS.get(need) or PROVIDED.get(need):
        return check()
    if need.startswith("/"):
        return Path(need).exists()
    return shutil.which(need) is not None


def require(*needs: str) -> None:
    """Skip the test, or fail it in CI, unless every need is met."""
    lacking = [need for need in needs if not is_met(need)]
    if os.environ.get("CI") and (owed := [need for need in lacking if need not in TRAITS]):
        pytest.fail(f"CI must provide {', '.join(owed)}", pytrace=False)
    if lacking:
        pytest.skip(PREFIX + ", ".join(lacking))
