"""Packages Hardway's daemons as the images that kubeadm pulls.

They share a layer, so a host pulls it once.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from deploy import ROOT
from deploy.images import python, selftest, standard
from deploy.images.oci import Entry, Image
from deploy.system import searchpath

CONTROL_PLANE = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
ADDONS = ("metrics-server", "kube-addon-manager")
REPOSITORIES = (*CONTROL_PLANE, "kube-proxy", "coredns/coredns", "hardway/overlay", "hardway/addons")
PACKAGES = (*standard.DAEMONS_PACKAGES, "kubeproxy")
MODULES = (
    *standard.DAEMONS_MODULES,
    "controllers.ingress.app",
    "controllers.localpath.app",
    "clusterdns.coredns",
    "etcdlite.etcdutl.app",
    "kubeproxy.app",
    "kubeproxy.overlay.app",
)
PROGRAMS = {
    **{name: standard.DAEMONS_PROGRAMS[name] for name in (*CONTROL_PLANE, *ADDONS)},
    "etcdutl": "etcdlite.etcdutl",
    "kube-proxy": "kubeproxy",
    "coredns": "clusterdns.coredns",
    "overlay": "kubeproxy.overlay",
}
TOOLS = ("sh", "ip", "bridge", "nft", "conntrack")
# Included if the machine has them. Guides run etcdctl in etcd's pod, and the proxy can use nftables instead.
OPTIONAL_TOOLS = ("etcdctl", "ipvsadm", "iptables", "iptables-restore", "iptables-save")
XTABLES = f"{python.HOME}/xtables"
_building = threading.Lock()


def _optional() -> Iterator[Entry]:
    for name in OPTIONAL_TOOLS:
        with contextlib.suppress(python.PackingError):
            yield from python.program_entries([name])
    tree, _ = searchpath.origin("iptables-nft") or (Path("/"), "")
    for pattern in ("usr/lib*/xtables/*.so", "usr/lib/*/xtables/*.so"):
        yield from (Entry(f"{XTABLES}/{each.name}", source=each) for each in sorted(tree.glob(pattern)))


def image() -> Image:
    """Assemble the image that serves as all of kubeadm's images. Raises PackingError.

    The entrypoint is CoreDNS, because kubeadm sets an explicit command for every other container.
    """
    daemons = python.daemon_image(
        (standard.daemons_reference(ROOT),),
        "clusterdns",
        PACKAGES,
        ROOT,
        others=MODULES,
        programs=TOOLS,
        named=PROGRAMS,
    )
    links = [Entry(f"usr/local/bin/{name}", link=f"{python.HOME}/bin/{name}") for name in PROGRAMS]
    return replace(
        daemons,
        entries=[*daemons.entries, *links, *_optional()],
        entrypoint=("coredns",),
        environment={**daemons.environment, "XTABLES_LIBDIR": XTABLES},
    )


def build(folder: Path) -> Path:
    """Return the image archive for the current sources, building it if needed.

    Raises PackingError or OSError.
    """
    with _building:
        archive = folder / f"kubeadm-{python.fingerprint((*PACKAGES, 'deploy/images'), ROOT)}.tar"
        if not archive.exists():
            selftest.write_tested([image()], archive)
            for older in set(folder.glob("kubeadm-*.tar")) - {archive}:
                older.unlink()
    return archive
