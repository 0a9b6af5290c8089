"""The versions of the real programs, and their places in the environment."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from deploy.system import debs, pinned
from deploy.system.pinned import NODE, Conda, Debian13, Source
from tests.programs import identity

VERSION_IS_GONE = re.compile(r"Version '.+' for '.+' was not found")  # apt's error


@dataclass(frozen=True)
class Debian14(pinned.Debian14):
    """Once Debian 14 has replaced a pinned version, the packages of Debian 13 are used if they match."""

    def unpack(self, scratch: Path, root: Path) -> None:
        try:
            super().unpack(scratch / self.codename, root)
        except debs.DebError as error:
            if not VERSION_IS_GONE.search(str(error)):
                raise
            try:
                Debian13(self.packages, self.keep).unpack(scratch / Debian13.codename, root)
            except debs.DebError as second_error:
                raise pinned.FetchError(f"Debian 14: {error}; Debian 13: {second_error}") from error


@dataclass(frozen=True)
class Distribution:
    """A package of the machine's own distribution, because it needs that one's libraries. apt checks it."""

    name: str

    def unpack(self, scratch: Path, root: Path) -> None:
        root.symlink_to(debs.fetched(self.name))


USED_BY_THE_PRODUCT = (NODE, pinned.CLIENT, pinned.CLIENT_OF_DEBIAN, pinned.CONTAINERD, pinned.ETCD)

SERVER = Conda(
    "kubernetes-server-1.34.3-h6950dcc_0.conda",
    "631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907",
)
HELM_3 = Conda(
    "kubernetes-helm-3.15.1-h519d9b9_0.conda",
    "f1de1c92ba2ffd965496b3eb74c0194f7607cb354279d570865485ff35c8b188",
)
COREDNS = Conda(
    "coredns-1.8.4-ha8f183a_0.tar.bz2", "c08a38880c25d4e5ac2be81f308530d3be55a25b7ee6cbeea67552a449273c7e"
)
ACTIONLINT = Conda(
    "actionlint-1.7.12-h8bc977c_0.conda", "1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209"
)
GO = Conda("go-1.26.3-h1a1113d_0.conda", "79ca91d63d14f0eb151a6e3e199b880e277e8485083f7001321b6c3178f877da")
ETCD = Debian14(("etcd-server=3.5.*",), "etcd-server_*.deb")
# For the comparison of permissions, because the fallback of ETCD, from Debian 13, lacks later fixes.
NEWEST_ETCD = Debian14(("etcd-server",), "etcd-server_*.deb")
CONTAINERD_2 = Debian14(("containerd=2.*",), "containerd_*.deb")
REDIS = Distribution("redis-tools")  # it has the server too, under the name redis-check-rdb
# With all their dependencies, these packages are the root file system of an image.
PATRONI = Debian13(("patroni=4.0.*", "postgresql-17", "python3-etcd", "busybox"), "*.deb")
# Debian builds Prometheus without `kubernetes_sd_configs`.
PROMETHEUS = Conda(
    "prometheus-2.34.0-ha8f183a_0.tar.bz2", "8fa3d0b91d722c2e98ce9f74f497f9e5a7134f60cd9454766a84bd887b948954"
)
CLIENT_GO = Debian13(
    (
        "golang-k8s-client-go-dev=0.32.3-*",
        "golang-k8s-api-dev=0.32.3-*",
        "golang-k8s-apimachinery-dev=0.32.3-*",
        "golang-github-golang-protobuf-1-5-dev",  # apt may choose version 1.3, which has the same folder
    ),
    "golang-*-dev_*.deb",
)

PROGRAMS: Mapping[str, tuple[Source, str]] = {
    "kube-apiserver": (SERVER, "bin/kube-apiserver"),
    "kube-controller-manager": (SERVER, "bin/kube-controller-manager"),
    "kube-scheduler": (SERVER, "bin/kube-scheduler"),
    "kubelet": (NODE, "bin/kubelet"),
    "kube-proxy": (NODE, "bin/kube-proxy"),
    "kubeadm": (NODE, "bin/kubeadm"),
    "helm": (HELM_3, "bin/helm"),
    "helm>=4.2": (pinned.HELM, "bin/helm"),
    "coredns": (COREDNS, "bin/coredns"),
    "actionlint": (ACTIONLINT, "bin/actionlint"),
    "go": (GO, "go/bin/go"),
    "etcd>=3.5": (ETCD, "usr/bin/etcd"),
    "etcd>=3.5.30": (NEWEST_ETCD, "usr/bin/etcd"),
    "kubectl>=1.36": (pinned.NEWEST_CLIENT, "usr/bin/kubectl"),
    "containerd>=2.0": (CONTAINERD_2, "usr/bin/containerd"),
    "buildah": (Distribution("buildah"), "usr/bin/buildah"),
    "nginx": (Distribution("nginx"), "usr/sbin/nginx"),
    "umoci": (Distribution("umoci"), "usr/bin/umoci"),
    "redis-cli": (REDIS, "usr/bin/redis-cli"),
    "mmdebstrap": (Distribution("mmdebstrap"), "usr/bin/mmdebstrap"),
}
"""For each need, the package and the program's path in it. Plain `etcd` comes from set-up."""
IMAGES: Mapping[str, Source] = {"patroni-image": PATRONI, "prometheus-image": PROMETHEUS}
"""The needs whose packages `images.py` turns into container images. They are never on the PATH."""
NEEDS: Mapping[str, Source] = {
    **{need: source for need, (source, _) in PROGRAMS.items()},
    **IMAGES,
    "client-go": CLIENT_GO,
}
"""The package of each need that `make programs` meets."""
SOURCES = tuple(dict.fromkeys(NEEDS.values()))


def path_entry(need: str) -> Path | None:
    """The folder of the program to use. None if it is not pinned, or not fetched.

    A real daemon of a newer minor version on the PATH is preferred. A fetched one is alone in its folder.
    """
    if need not in PROGRAMS:
        return None
    source, program = PROGRAMS[need]
    name = Path(program).name
    folder = pinned.folder_of(source) / "path" / name
    if not folder.is_dir():
        return None
    own = shutil.which(name) if name in identity.GO_PACKAGES else None
    if (
        own
        and identity.is_real_file(name, own)
        and identity.version(Path(own)) > identity.version(folder / name)
    ):
        return Path(own).parent
    return folder


def gopath() -> Path | None:
    """The folder with client-go 0.31 or newer: the fetched one, or else one in GOPATH or of the machine."""
    others = os.environ.get("GOPATH", "/usr/share/gocode").split(os.pathsep)
    folders = (pinned.folder_of(CLIENT_GO) / "root/usr/share/gocode", *map(Path, others))
    return next((each for each in folders if (each / "src/k8s.io/client-go/gentype").is_dir()), None)
