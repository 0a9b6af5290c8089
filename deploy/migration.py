"""Converts what earlier releases stored in a state folder, so that other code knows only today's format.

| what | releases | converted by | stored in today's format |
| --- | --- | --- | --- |
| a folder without a marker | 0.1.0 | `foreign_paths` | when a command claims the folder |
| `topology.yaml`, format 1 | 0.1.0 | `kept_topology` | when a command changes the topology |
| no record of the applied topology | up to 0.4 | `recovered_topology` | at the next `up` |
| add-ons without server-side apply | 0.1.0 | `addon_fields` | at the next `up` |
| `handover.json`, format 1 | 0.7 | `handover` | never, because it is deleted when its moves are complete |
| a host's `~/.docker` in `copies/` | up to 0.9 | `stopped_host` | when that host starts |
| no record of the Kubernetes version | up to 0.10 | `UNRECORDED_VERSION` | when its hosts start |

A file is converted in memory when it is read. So a command that only reads needs no lock and no permission to
write, and `down` and `clean` work on a full disk and while old hosts are running. Only `stopped_host` moves
files. Each file has its own format number, and its reader refuses a later one.

The first check of `make up` imports this module before any library is installed, so the functions import
`pki` and libraries themselves.
"""

from __future__ import annotations

import contextlib
import copy
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatch
from pathlib import Path
from urllib.parse import urlsplit

from apimachinery import strictpath, yamldoc
from apimachinery.objects import Object
from componentbase import wellknown
from deploy import TOPOLOGY_HEADER

KEY_NAMES = (
    *("ca", "etcd-ca", "front-proxy-ca", "service-account", "etcd-client", "front-proxy-client"),
    *("apiserver", "apiserver-etcd-client", "apiserver-kubelet-client", "admin", "admin-inside"),
    *("controller-manager", "cloud-controller-manager", "scheduler", "kube-proxy"),
    *("addon-manager", "metrics-server"),
)
# The files that releases without a marker created. Those releases accepted any folder, so a user's files may
# be mixed in.
RELEASED: Mapping[str, tuple[str, ...]] = {
    "addons": (),
    "chaos": (),
    "environment": (),
    "images": ("basic.tar*", "clusterdns-*.tar*", "daemons-*.tar*", "loaded-*.tar*"),
    "pki": (
        *(f"{user}{ending}" for user in KEY_NAMES for ending in (".pem", "-key.pem", ".kubeconfig")),
        "encryption-config.yaml",
        "commands.kubeconfig",  # any command of the current version adds it
    ),
    "smoke": ("unbound.kubeconfig",),
}
# The certificate that identifies a host's role. A controller with static pods has both.
ROLES = {"etcd-peer.pem": "controller", "kubelet.pem": "worker"}
FIRST_MANAGER = "hardway"  # the field manager of add-ons that were created without server-side apply
# The version of Kubernetes of a cluster or backup that names none. The first release reported 1.34, but it
# also served MutatingAdmissionPolicies, which a cluster of that version would hide.
UNRECORDED_VERSION = "v1.36.0"


# -- a folder without a marker -----------------------------------------------------------------------------


def foreign_paths(root: Path, names: Collection[str], own: Collection[str]) -> tuple[str, ...] | None:
    """Return the user's paths in an unmarked state folder, or None if no cluster has used the folder.

    `names` are the folder's entries. Only those with one of a cluster's `own` names are examined.
    """
    doubtful = tuple(path for name in names if name in own for path in _doubtful(root / name))
    has_others = any(name not in own for name in names)
    if not _has_cluster(root):
        # For example, only `load` has been run. Keys with these names could belong to anyone.
        return None if doubtful or has_others or "pki" in names else ()
    is_mixed = has_others or any(path.startswith(("hosts", "images")) for path in doubtful)
    return doubtful if is_mixed else ()


def has_machines(root: Path) -> bool:
    """Return True if the cluster in an unmarked state folder was installed on machines."""
    return _has_cluster(root) and strictpath.is_dir(root / "environment")


def _is_host(path: Path) -> bool:
    return (path / "etc-work").is_dir() or (path / "var-lib/etcd/member").is_dir()


def _has_cluster(root: Path) -> bool:
    names = ("etcd-ca-key.pem", "front-proxy-ca-key.pem", "admin-inside.kubeconfig", "encryption-config.yaml")
    return all((root / "pki" / name).exists() for name in names) or any(map(_is_host, root.glob("hosts/*")))


def _doubtful(entry: Path) -> Iterator[str]:
    """Yield an entry of the state folder, or the paths in it, if they may belong to the user."""
    if entry.name in (*RELEASED, "hosts") and entry.is_dir() and not entry.is_symlink():
        inner = (path for path in sorted(entry.iterdir()) if path.name != "lost+found")
        yield from (f"{entry.name}/{path.name}" for path in inner if _is_doubtful(path))
    elif _is_doubtful(entry):
        yield entry.name


def _is_doubtful(path: Path) -> bool:
    if path.is_symlink():
        return True
    if path.name in ("hardway-applied.yaml", "hardway-version.json"):
        return False
    if path.parent.name == "hosts":
        return not _is_host(path)
    if path.parent.name == "pki" and path.is_dir():
        return not any((path / name).exists() for name in ("kubelet.kubeconfig", "etcd-peer.pem"))
    if path.name in ("lock", "rootless.lock"):
        return not path.is_file() or path.stat().st_size > 0
    if path.name in ("topology.yaml", "topology.new", "hardway-recovered.yaml"):
        return not path.is_file() or not path.read_bytes().startswith(TOPOLOGY_HEADER)
    return not any(fnmatch(path.name, pattern) for pattern in RELEASED.get(path.parent.name, ()))


# -- a folder without an applied topology -------------------------------------------------------------------


def recovered_topology(pki: Path, name: str, hosts: Sequence[str], running_at: str | None) -> Object:
    """Reconstruct a local cluster's hosts and API address from its certificates and kubeconfigs.

    `running_at` is the API address if the cluster is up. Raises LookupError, OSError or PKIError.
    """
    from pki import kubeconfig, layout

    admin = kubeconfig.load(pki / layout.INSIDE_KUBECONFIG)
    entries, others = [], []
    for host in hosts:
        if certificate := next((file for file in ROLES if (pki / host / file).exists()), None):
            address = _certified_address(pki / host / certificate)
            entries.append({"name": host, "role": ROLES[certificate], "address": address})
        else:
            others.append(host)
    # The balancer has no certificate, but the daemons' kubeconfigs contain its address.
    entries.append({"name": others[0], "role": "balancer", "address": urlsplit(admin.server).hostname or ""})
    document = {"name": name, "outside": running_at or _exported_address(pki, name), "hosts": entries}
    if any(file.with_name("kubelet.pem").exists() for file in pki.glob("*/etcd-peer.pem")):
        document["controlPlane"] = "pods"
    return document


def _exported_address(pki: Path, name: str) -> str:
    from pki import exported, kubeconfig, layout

    ours, _ = exported.cluster_and_user(kubeconfig.load(pki / layout.INSIDE_KUBECONFIG))
    found = exported.entries(exported.read(pki / layout.EXPORTED_KUBECONFIG), "cluster")[name]
    if found[exported.AUTHORITY] != ours[exported.AUTHORITY]:
        raise LookupError("the kubeconfig entry belongs to another cluster")
    return urlsplit(str(found["server"])).netloc


def _certified_address(file: Path) -> str:
    """Return the first IP address in a certificate. Raises LookupError, OSError or PKIError."""
    from cryptography import x509

    from pki.ca import load_certificate

    for extension in load_certificate(file).extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            return str(extension.value.get_values_for_type(x509.IPAddress)[0])
    raise LookupError(f"{file} contains no IP address")


# -- add-ons ------------------------------------------------------------------------------------------------


def addon_fields(entries: Sequence[Object], manager: str) -> list[Object]:
    """Return `managedFields` that transfer the fields of FIRST_MANAGER to `manager`, or [] if it has none.

    The next server-side apply then removes the fields that the manifest no longer has.
    """
    old, new = (FIRST_MANAGER, "Update"), (manager, "Apply")
    own = {(each["manager"], each["operation"]): each for each in entries if not each.get("subresource")}
    if old not in own:
        return []
    others = [each for each in entries if each not in (own[old], own.get(new))]
    return [*others, {**own[old], "manager": manager, "operation": "Apply"}]


# -- files -------------------------------------------------------------------------------------------------


def kept_topology(content: bytes) -> object:
    """Return the document of a saved topology in format 1, or None for any other file. Raises ValueError.

    That format allowed blank values and duplicate keys. The file stays as it is, because the user edits it.
    """
    return yamldoc.load(content) if content.startswith(TOPOLOGY_HEADER + b"; ") else None


def handover(root: Path, journal: Object) -> Object:
    """Convert a journal of volume moves from format 1 to format 2. Any other is returned as it is.

    Format 1 had no commit step: the folder moved first, and then the object.
    """
    if journal["format"] != 1:
        return journal
    from controllers.localpath.plan import affinity  # most commands do not need the controllers

    moves = []
    for old in journal["moves"]:
        before = copy.deepcopy(old["volume"])
        before["spec"]["nodeAffinity"] = affinity(old["source"])
        has_moved = os.path.lexists(root / "hosts" / old["target"] / old["folder"])
        folder = "" if has_moved else old["folder"]
        added = {"target_folder": folder, "before": before, "is_committed": has_moved}
        moves.append({**old, "folder": folder, **added})
    return {"format": 2, "moves": moves}


def stopped_host(base: Path) -> None:
    """Move a host's ~/.docker from its own overlay to the host's other files. The host must be down.

    Each folder is moved by one rename, so an interrupted migration loses nothing.
    """
    for upper in list(base.glob("copies/**/upper")):
        path = upper.parent.relative_to(base / "copies")
        target = base / "root" / path
        is_overlay = upper.with_name("work").is_dir() and not ("/" / path).is_relative_to(wellknown.CNI_BIN)
        # The host may have created a link that leads out of its folder.
        if is_overlay and Path(os.path.realpath(target.parent)).is_relative_to(os.path.realpath(base)):
            with contextlib.suppress(OSError):  # it stays where it is if the host has other files there
                target.parent.mkdir(parents=True, exist_ok=True)
                upper.rename(target)
