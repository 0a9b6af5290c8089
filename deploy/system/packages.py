"""The system packages that the lab needs: which are missing, and how to install them."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from deploy.system import debs

ADMINISTRATION = ("/usr/local/sbin", "/usr/sbin", "/sbin")


def search_path(path: str) -> str:
    """The value of PATH with the directories of haproxy and nft, which an ordinary user's lacks on Debian."""
    parts = path.split(os.pathsep) if path else ["/usr/local/bin", "/usr/bin", "/bin"]
    return os.pathsep.join([*parts, *(each for each in ADMINISTRATION if each not in parts)])


@dataclass(frozen=True)
class Package:
    """A Debian package, the file or program that proves its presence, and its purpose."""

    name: str
    proof: str
    purpose: str
    runtime: str = ""  # only this runtime needs it
    filters: bool = False  # only proxies that program a packet filter need it
    optional: bool = False  # a lab works without it, and reports what it cannot do

    def present(self) -> bool:
        """True if its file or program exists, from any source."""
        if self.proof.startswith("/"):
            return Path(self.proof).exists()
        return shutil.which(self.proof, path=search_path(os.environ.get("PATH", ""))) is not None


OUTSIDE = Package("slirp4netns", "slirp4netns", "leads out of the lab", optional=True)

PACKAGES = (
    Package("iproute2", "ip", "lays the lab's network"),
    Package("containerd", "containerd", "runs containers", "containerd"),
    Package("runc", "runc", "starts containers", "containerd"),
    Package("crun", "crun", "starts containers of pods with that RuntimeClass", "containerd"),
    Package("containernetworking-plugins", "/usr/lib/cni/bridge", "connects pods", "containerd"),
    Package("nftables", "nft", "carries kube-proxy's rules", filters=True),
    Package("iptables", "iptables", "carries host ports of pods"),
    Package("conntrack", "conntrack", "forgets connections to Services that moved", filters=True),
    Package("haproxy", "haproxy", "balances the apiservers"),
    Package("busybox-static", "/bin/busybox", "is the content of the example images"),
    Package("etcd-client", "etcdctl", "asks the store's members (status, smoke test)"),
    Package("faketime", "faketime", "shifts the clock of a daemon (chaos)"),
    Package("curl", "curl", "is a client of the smoke test"),
    OUTSIDE,
)

FOR_TESTS = (
    Package("skopeo", "skopeo", "pushes images to the local registry in tests"),
    Package("tcpdump", "tcpdump", "shows packets in a lab"),
    Package("etcd-server", "etcd", "is the real store beside ours in tests and benchmarks"),
    Package("openssh-server", "/usr/sbin/sshd", "is the way onto the machines that tests make"),
    Package("chromium", "chromium", "looks at the console's page"),
    Package("chromium-driver", "chromedriver", "is how tests drive it"),
    Package("kubernetes-client", "kubectl", "drives the end-to-end tests if no newer kubectl is there"),
)


def needed(runtime: str, proxy_mode: str = "nftables") -> tuple[Package, ...]:
    """The packages for this container runtime and this mode of the proxies."""
    return tuple(
        package
        for package in PACKAGES
        if package.runtime in ("", runtime) and not (package.filters and proxy_mode == "userspace")
    )


def missing(
    *, runtime: str = "containerd", proxy_mode: str = "nftables", tests: bool = False
) -> list[Package]:
    """The missing packages; with `tests`, also those that only the tests need."""
    wanted = needed(runtime, proxy_mode) + (FOR_TESTS if tests else ())
    return [package for package in wanted if not package.present()]


def fatal(absent: Sequence[Package]) -> list[Package]:
    """The packages of `absent` that the lab cannot do without."""
    return [package for package in absent if not package.optional]


def install_command(packages: Sequence[Package]) -> list[str]:
    """The command line that installs `packages`."""
    names = [package.name for package in packages]
    return ["apt-get", "install", "--yes", "--no-install-recommends", *names]


def install(packages: Sequence[Package]) -> int:
    """Install packages with apt-get and return its exit code. `debs.WANTED` are downloaded meanwhile.

    RUNLEVEL=1 makes invoke-rc.d assume single-user mode. The packages are installed and configured, but no
    service is started on the machine itself.
    """
    environment = {**os.environ, "RUNLEVEL": "1", "DEBIAN_FRONTEND": "noninteractive"}
    code = subprocess.run(["apt-get", "update"], env=environment, check=False).returncode if packages else 0
    if code != 0:
        return code
    with ThreadPoolExecutor(1) as beside:
        download = beside.submit(debs.download_wanted)
        if packages:
            code = subprocess.run(install_command(packages), env=environment, check=False).returncode
    if cause := download.result():
        print(f"the local registry, nginx and the toolbox need a download at their first use: {cause}")
    return code
