"""Translates kind's `extraMounts` to shares, and gives paths the meaning they have on a kind node. Pure."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path, PurePosixPath
from typing import Any

from apimachinery.userfiles.shapes import Choice, Field, Record, Switch, Text
from componentbase import wellknown
from componentbase.tlsutil import SYSTEM_CAS
from controllers.localpath.plan import SHARED_DIRECTORY
from deploy import topology
from deploy.inventory.places import PROVISIONED
from deploy.plan import configs
from deploy.plan.units import ADDONS, ETC, PKI
from deploy.topology import fields, reading
from hardway.kind.draft import Draft, Place
from pki.layout import Inventory

MOUNT = Record(
    Field("hostPath", Text()),
    Field("containerPath", fields.PATH),
    Field("readOnly", Switch(), False),
    Field("selinuxRelabel", Switch(), False),  # a node needs no label to read the machine's files
    Field("propagation", Choice(("None", "HostToContainer", "Bidirectional")), "None", optional=True),
)
VOLUMES = "/var/local-path-provisioner"
ACCOUNT_KEY, ACCOUNT_PUBLIC_KEY = f"{PKI}/sa.key", f"{PKI}/sa.pub"
# A pod may have a volume at one of these paths, but the node must keep its own folder.
NODE_FOLDERS = (SYSTEM_CAS, wellknown.KUBELET_ROOT, f"{ETC}/manifests", "/var/lib/etcd", "/usr/bin")
# kubeadm's files, and ours with the same purpose.
EQUIVALENTS = {
    ACCOUNT_KEY: f"{PKI}/service-account-key.pem",
    ACCOUNT_PUBLIC_KEY: f"{PKI}/service-account.pem",
    f"{PKI}/etcd/ca.crt": f"{PKI}/etcd-ca.pem",
    f"{PKI}/front-proxy-ca.crt": f"{PKI}/front-proxy-ca.pem",
    **{
        f"{PKI}/{name}{theirs}": f"{PKI}/{name}{ours}"
        for name in (
            "ca",
            "apiserver",
            "apiserver-kubelet-client",
            "apiserver-etcd-client",
            "front-proxy-client",
        )
        for theirs, ours in ((".crt", ".pem"), (".key", "-key.pem"))
    },
    **{
        f"{ETC}/{name}.conf": f"{ETC}/{name}.kubeconfig"
        for name in ("admin", "controller-manager", "scheduler", "kubelet")
    },
}
# Paths whose content would configure a kind node, each with the reason why it cannot configure ours.
REFUSED = {
    rf"{ETC}|{PKI}|{PKI}/(ca|apiserver[a-z-]*|front-proxy-[a-z]+|etcd/[a-z-]+)\.(crt|key)|{PKI}/etcd": (
        "the cluster makes its own certificates; mount other files one by one"
    ),
    rf"{ETC}/(admin|super-admin|controller-manager|scheduler|kubelet|bootstrap-kubelet)\.conf": (
        "the cluster makes its own kubeconfigs"
    ),
    rf"{ETC}/manifests/(etcd|kube-(apiserver|controller-manager|scheduler))\.yaml": (
        "the control plane does not run in pods; set its `extraArgs` in a ClusterConfiguration"
    ),
    r"/var/lib/kubelet/(config\.yaml|instance-config\.yaml|kubeadm-flags\.env|pki)|/etc/default(/kubelet)?": (
        "the kubelet does not read it; use a KubeletConfiguration or `kubeletExtraArgs`"
    ),
    r"/(proc|sys)(/.*)?": "each node has its own, and needs none of the machine's; remove the mount",
    r"/etc/cni/net\.d": "Hardway keeps its own files there; mount other files one by one",
    r"/etc/containerd(/config\.toml|/cri-base\.json)?": "use `containerdConfigPatches`, or mount `certs.d`",
    r"/etc/(systemd|sysctl\.d|sysctl\.conf|modules-load\.d)(/.*)?|(/usr)?/lib/systemd(/.*)?|/kind(/.*)?": (
        "nodes do not boot with systemd and kind's scripts"
    ),
    r"/usr/bin/kube(let|adm)|/usr/local/(s?bin|sbin/runc|bin/(entrypoint|containerd(-shim-runc-v2)?))": (
        "nodes run Hardway's own programs; mount other programs one by one"
    ),
}


@dataclass(frozen=True)
class Mount:
    """A file or folder of the machine on the node with this index. `at` is its path on a kind node."""

    node: int
    source: Path
    at: str
    is_writable: bool
    is_propagated: bool
    place: Place


def normalized(path: str) -> str:
    return "/" + os.path.normpath(path).lstrip("/")


def _refusal(path: str) -> str:
    return next((reason for pattern, reason in REFUSED.items() if re.fullmatch(pattern, path)), "")


def read(nodes: Sequence[Mapping[str, Any]], place: Place, base: Path) -> Iterator[Mount]:
    """Yield the mounts of all nodes. Relative paths start at `base`. Raises Invalid."""
    for at, node in enumerate(nodes):
        for number, given in enumerate(node["extraMounts"]):
            here, path = place / at / "extraMounts" / number, normalized(given["containerPath"])
            source = Path(os.path.normpath(base / os.path.expanduser(given["hostPath"])))  # noqa: PTH111
            if source == Path(path) and source.is_relative_to("/dev"):
                continue  # every node has the machine's devices
            if reason := _refusal(path):
                raise (here / "containerPath").flaw(f"{path} is not supported: {reason}")
            is_propagated = given["propagation"] != "None"
            if given["propagation"] == "Bidirectional":
                problem = "not supported, because a node never mounts on the machine; use HostToContainer"
                raise (here / "propagation").flaw(problem)
            if is_propagated and given["readOnly"]:
                problem = "not supported with `readOnly`, because later mounts would be writable; remove one"
                raise (here / "propagation").flaw(problem)
            yield Mount(at, source, path, not given["readOnly"], is_propagated, here)


@cache
def _own_files() -> frozenset[PurePosixPath]:
    """Return the daemons' files. Their paths mean nothing on a kind node, so a project may use them."""
    sample = topology.parse({"tracing": True})
    inventory, machine = Inventory(Path(), sample.cluster_names()), configs.Machine(restrict_oom=False)
    paths = {ADDONS}
    for host in sample.hosts:
        paths |= {*configs.files_for(sample, host, machine), *inventory.host_files(host.name)}
    return frozenset(
        PurePosixPath(path) for path in paths if path.startswith((ETC, "/etc/etcd", "/etc/hardway"))
    )


def _collides(path: str) -> bool:
    return any(own.is_relative_to(path) or PurePosixPath(path).is_relative_to(own) for own in _own_files())


def _moved(path: str) -> str:
    return f"{ETC}/mounted{path}"


def covering(mounts: Sequence[Mount], path: str) -> Mount | None:
    """Return the innermost mount that contains a path."""
    found = (mount for mount in mounts if PurePosixPath(path).is_relative_to(mount.at))
    return max(found, key=lambda mount: len(mount.at), default=None)


def here(mounts: Sequence[Mount], path: str) -> str:
    """Return the path at which our node has the file that a kind node has at `path`."""
    if mount := covering(mounts, path):
        return _moved(path) if _collides(mount.at) else path
    return EQUIVALENTS.get(path, path)


def repeated_at(mounts: Sequence[Mount], folder: str, other: str) -> Iterator[Mount]:
    """Yield mounts that also show at `other` what is mounted in `folder`, where that path is free."""
    for mount in mounts:
        if PurePosixPath(mount.at).is_relative_to(folder):
            at = str(other / PurePosixPath(mount.at).relative_to(folder))
            is_mounted = covering([each for each in mounts if each.node == mount.node], at)
            is_taken = is_mounted or any(PurePosixPath(own).is_relative_to(at) for own in NODE_FOLDERS)
            if not (is_taken or reading.is_reserved(at) or _refusal(at) or _collides(at)):
                yield replace(mount, at=at)


def add_shares(draft: Draft, mounts: Sequence[Mount]) -> None:
    """Add the mounts to the topology, whose hosts must have their final names."""
    names = [host["name"] for host in draft.topology["hosts"] if host["role"] != "balancer"]

    def add(mount: Mount, at: str, hosts: list[str]) -> None:
        share = {"hosts": hosts, "folder": str(mount.source), "at": at, "writable": mount.is_writable}
        draft.append("shares", share, mount.place, folder="hostPath", at="containerPath")

    for mount in mounts:
        is_moved = _collides(mount.at) and not reading.is_reserved(mount.at)
        add(mount, _moved(mount.at) if is_moved else mount.at, [names[mount.node]])
    volumes = [mount for mount in mounts if mount.at == VOLUMES]
    for mount in volumes:
        add(mount, PROVISIONED, [names[mount.node]])
    if volumes:  # or ReadWriteMany volumes would be deleted with the cluster
        add(volumes[0], SHARED_DIRECTORY, names)
