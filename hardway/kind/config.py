"""Translates kind's `v1alpha4` configuration to a topology. Pure.

Each setting either has its effect, or is refused with its place in the file.
"""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import Choice, Field, ListOf, MapOf, Parsed, Record, Switch, Text, Whole
from componentbase import version
from deploy.plan import sizes
from deploy.plan.configs import CONTROL_PLANE_TAINT
from deploy.topology import fields, reading
from hardway.kind import containerd, kubeadm
from hardway.kind.kubeadm import Document
from hardway.kind.shapes import inside, unsupported

Fields = Mapping[str, Any]
API_VERSION = "kind.x-k8s.io/v1alpha4"
DEFAULT = Node.of({"kind": "Cluster", "apiVersion": API_VERSION})
DEFAULT_NAME = "kind"
PREFIX = "kind-"  # of the cluster's name in Hardway, and of its context
CONTROL_PLANE = "control-plane"
MAX_NAME = 63 - len(f"-{CONTROL_PLANE}")
NODE_IMAGE = re.compile(r"(?:.*/)?kindest/node(?::(?P<tag>[^@]+))?(?:@.+)?")
# kind's default ranges, by IP version.
SUBNETS = {
    "podSubnet": {4: "10.244.0.0/16", 6: "fd00:10:244::/56"},
    "serviceSubnet": {4: "10.96.0.0/16", 6: "fd00:10:96::/112"},
}
# The hosts get the first of these networks that overlaps neither of those ranges.
HOST_NETWORKS = ("10.240.0.1/24", "172.30.240.1/24", "192.168.240.1/24")
# kind has none of these, so a project installs its own.
LEFT_OUT = ("metrics", "ingress", "webui")


def _ranges(text: str) -> dict[int, str]:
    networks = [ipaddress.ip_network(each.strip(), strict=False) for each in text.split(",")]
    return {network.version: str(network) for network in networks}


RANGES = Parsed("one network, or two with a comma between them", _ranges)
PATCHES = (
    Field("kubeadmConfigPatches", ListOf(Text()), ()),
    unsupported("kubeadmConfigPatchesJSON6902", "write the change as one of `kubeadmConfigPatches`"),
)
MOUNT = Record(
    Field("hostPath", Text()),
    Field("containerPath", fields.PATH),
    Field("readOnly", Switch(), False),
    Field("selinuxRelabel", Switch(), False),
    Field("propagation", Choice(("None", "HostToContainer", "Bidirectional")), "None", optional=True),
)
PORT = Record(
    Field("containerPort", Whole(1, 65535)),
    Field("hostPort", Whole(0, 65535), 0),
    Field("listenAddress", fields.LISTEN_ADDRESS, "127.0.0.1", optional=True),
    Field("protocol", Choice(("TCP", "UDP")), "TCP", optional=True),
)
NODE = Record(
    Field("role", Choice((CONTROL_PLANE, "worker")), CONTROL_PLANE, optional=True),
    Field("image", Text(), "", optional=True),
    Field("labels", fields.LABELS, {}),
    Field("extraMounts", ListOf(MOUNT), ()),
    Field("extraPortMappings", ListOf(PORT), ()),
    *PATCHES,
)
NETWORKING = Record(
    Field("ipFamily", Choice(("ipv4", "dual", "ipv6")), "ipv4", optional=True),
    Field("apiServerAddress", fields.LISTEN_ADDRESS, "127.0.0.1", optional=True),
    Field("apiServerPort", Whole(-1, 65535), 0),
    *(Field(name, RANGES, {}, optional=True) for name in SUBNETS),
    Field("disableDefaultCNI", Switch(), False),
    Field("kubeProxyMode", Choice(("iptables", "nftables", "ipvs", "none")), "", optional=True),
    unsupported("dnsSearch", "remove it, or set `dnsConfig` in the pods"),
)
CLUSTER = Record(
    Field("kind", Choice(("Cluster",))),
    Field("apiVersion", Choice((API_VERSION,))),
    Field("name", Parsed("text", str), "", optional=True),
    Field("nodes", ListOf(NODE), ()),
    Field("networking", NETWORKING, {}),
    Field("featureGates", fields.GATES, {}),
    Field("runtimeConfig", MapOf(fields.FlagValue(), Text(), "API"), {}),
    Field("containerdConfigPatches", ListOf(Text()), ()),
    unsupported("containerdConfigPatchesJSON6902", "write the change as one of `containerdConfigPatches`"),
    *PATCHES,
)


@dataclass(frozen=True, kw_only=True)
class Given:
    """Values from outside the file. `name` and `image` replace the file's, unless they are empty."""

    name: str = ""
    image: str = ""
    other_version: str = ""  # it replaces the version of an image if that cannot be emulated
    folder: Path  # relative paths start here
    free_port: int  # for the API server, unless the file names a port


@dataclass(frozen=True)
class Translation:
    """A cluster's name in kind, its topology, and a warning for each setting that has no effect."""

    name: str
    topology: Document
    warnings: Sequence[str]
    propagated: Sequence[Path]  # the folders in which a node must see later mounts


def translate(root: Node, given: Given) -> Translation:
    """Translate a configuration. Raises Invalid."""
    if isinstance(root.value, dict) and "apiVersion" in root.value:  # it explains any unknown field
        CLUSTER.fields["apiVersion"].read(root.value["apiVersion"], "apiVersion")
    cluster = CLUSTER.read(root, "")
    name, nodes = (
        given.name or cluster["name"] or DEFAULT_NAME,
        cluster["nodes"] or (NODE.read(Node({}), ""),),
    )
    if len(name) > MAX_NAME or not fields.HOST_NAME.fullmatch(name):
        raise Invalid("name", f"{name!r} must be a lower-case DNS name of at most {MAX_NAME} characters")
    networking = cluster["networking"]
    port = networking["apiServerPort"] if networking["apiServerPort"] > 0 else given.free_port
    network = _network(networking)
    hosts, warnings = _hosts(name, nodes, network), list[str]()
    topology = {
        "name": PREFIX + name,
        "outside": f"{networking['apiServerAddress']}:{port}",
        "network": network,
        "addons": dict.fromkeys(LEFT_OUT, False),
        "defaultStorageClass": "standard",
        "kubernetesVersion": _version(nodes, given, warnings),
        "featureGates": reading.checked_gates(cluster["featureGates"]),
        "hosts": hosts,
        "hostPorts": list(_host_ports(nodes, hosts)),
        "shares": list(_shares(nodes, hosts, given.folder)),
    }
    if apis := cluster["runtimeConfig"]:
        value = ",".join(f"{api}={state}" for api, state in apis.items())
        topology["units"] = {"apiserver": {"flags": {"runtime-config": value}}}
    warnings += _apply_patches(cluster, nodes, topology)
    mounts = (mount for node in nodes for mount in node["extraMounts"])
    propagated = [_folder(mount, given.folder) for mount in mounts if mount["propagation"] != "None"]
    return Translation(name, {key: value for key, value in topology.items() if value}, warnings, propagated)


def _network(given: Fields) -> Document:
    if given["ipFamily"] == "ipv6":
        raise Invalid("networking.ipFamily", "ipv6 is not supported; use dual")
    for name in SUBNETS:
        if 6 in given[name] and given["ipFamily"] != "dual":
            raise Invalid(f"networking.{name}", "an IPv6 network needs `ipFamily: dual`")
    pods, services = (usual | given[name] for name, usual in SUBNETS.items())
    taken = [ipaddress.IPv4Network(each[4]) for each in (pods, services)]
    free = (
        each for each in HOST_NETWORKS if not any(map(ipaddress.IPv4Interface(each).network.overlaps, taken))
    )
    network: Document = {"router": next(free, HOST_NETWORKS[0]), "pods": pods[4], "services": services[4]}
    if given["ipFamily"] == "dual":
        network |= {"ipFamily": "dual", "ipv6": {"pods": pods[6], "services": services[6]}}
    if given["disableDefaultCNI"]:
        network["podNetwork"] = "none"
    if given["kubeProxyMode"]:
        network["proxyMode"] = given["kubeProxyMode"]
    return network


def _hosts(cluster: str, nodes: Sequence[Fields], network: Fields) -> list[Document]:
    """Return a host for each node, in the same order and with kind's names, followed by the balancer."""
    roles = [node["role"] for node in nodes]
    for role, most in ((CONTROL_PLANE, sizes.MAX_HOSTS["controller"]), ("worker", sizes.MAX_HOSTS["worker"])):
        if roles.count(role) > most:
            raise Invalid("nodes", f"at most {most} nodes can have the role {role}")
    if CONTROL_PLANE not in roles:
        raise Invalid("nodes", f"at least one node must have the role {CONTROL_PLANE}")
    router = ipaddress.IPv4Interface(network["router"]).ip
    hosts = []
    for at, node in enumerate(nodes):
        number, is_worker = roles[: at + 1].count(node["role"]), node["role"] == "worker"
        host: Document = {
            "name": f"{cluster}-{node['role']}{number if number > 1 else ''}",
            "role": "worker" if is_worker else fields.BOTH_ROLES,
            "address": str(router + 2 + at),
            "labels": dict(node["labels"]),
        }
        if not is_worker and len(nodes) > 1:
            host["taints"] = ["{key}:{effect}".format_map(CONTROL_PLANE_TAINT)]
            host["labels"]["node.kubernetes.io/exclude-from-external-load-balancers"] = ""
        hosts.append(host)
    return [*hosts, {"name": "balancer", "role": "balancer", "address": str(router + 1)}]


def _release(where: str, image: str, given: Given, warnings: list[str]) -> str:
    found = NODE_IMAGE.fullmatch(image)
    if found is None:
        raise Invalid(where, f"{image} is not supported, because nodes do not run from an image; remove it")
    if found["tag"] is None:
        raise Invalid(where, f"{image} needs a tag, because only the tag tells the version")
    try:
        return "" if found["tag"] == "latest" else version.release(found["tag"])
    except ValueError as error:
        if given.other_version:
            other = version.release(given.other_version)
            warnings.append(
                f"{where}: the cluster runs {other} in place of {found['tag']}, as ${version.VARIABLE} says"
            )
            return other
        is_older = [int(each) for each in re.findall(r"\d{1,9}", found["tag"])] < [1, version.MINORS[0]]
        nearest = f"1.{version.MINORS[0 if is_older else -1]}"
        advice = (
            f"use kindest/node:v{nearest}.0, or set {version.VARIABLE}={nearest} to run that version instead"
        )
        raise Invalid(where, f"{error}; {advice}") from None


def _version(nodes: Sequence[Fields], given: Given, warnings: list[str]) -> str:
    """Return the Kubernetes version in the tag of the nodes' image, or "" for the default."""
    if given.image:
        return _release("--image", given.image, given, warnings)
    releases = [
        node["image"] and _release(f"nodes[{at}].image", node["image"], given, warnings)
        for at, node in enumerate(nodes)
    ]
    for at, release in enumerate(releases):
        if release != releases[0]:
            raise Invalid(f"nodes[{at}].image", "all nodes must have one version; give them the same image")
    return str(releases[0])


def _host_ports(nodes: Sequence[Fields], hosts: Sequence[Fields]) -> Iterator[Document]:
    for at, node in enumerate(nodes):
        for number, port in enumerate(node["extraPortMappings"]):
            if not port["hostPort"]:
                where = f"nodes[{at}].extraPortMappings[{number}].hostPort"
                raise Invalid(
                    where, "a random port is not supported, since only Docker could tell it; name one"
                )
            yield {
                "host": hosts[at]["name"],
                "port": port["containerPort"],
                "protocol": port["protocol"],
                "listenAddress": port["listenAddress"],
                "listenPort": port["hostPort"],
            }


def _folder(mount: Fields, base: Path) -> Path:
    return Path(os.path.normpath(base / os.path.expanduser(mount["hostPath"])))  # noqa: PTH111


def _shares(nodes: Sequence[Fields], hosts: Sequence[Fields], folder: Path) -> Iterator[Document]:
    for at, node in enumerate(nodes):
        for number, mount in enumerate(node["extraMounts"]):
            where = f"nodes[{at}].extraMounts[{number}]"
            if mount["propagation"] == "Bidirectional":
                problem = "not supported, because a node never mounts on the machine; use HostToContainer"
                raise Invalid(f"{where}.propagation", problem)
            if mount["propagation"] != "None" and mount["readOnly"]:
                problem = "not supported with `readOnly`, because later mounts would be writable; remove one"
                raise Invalid(f"{where}.propagation", problem)
            if mount["selinuxRelabel"]:
                raise Invalid(f"{where}.selinuxRelabel", "not supported; remove it")
            yield {
                "hosts": [hosts[at]["name"]],
                "folder": str(_folder(mount, folder)),
                "at": mount["containerPath"],
                "writable": not mount["readOnly"],
            }


def _apply_patches(cluster: Fields, nodes: Sequence[Fields], topology: Document) -> list[str]:
    """Apply all patches to the topology, and return a warning for each that no node reads."""
    for number, patch in enumerate(cluster["containerdConfigPatches"]):
        with inside(f"containerdConfigPatches[{number}]"):
            containerd.apply(patch, topology)
    warnings, first = [], [node["role"] for node in nodes].index(CONTROL_PLANE)
    for at, node in enumerate(nodes):
        host = topology["hosts"][at]
        for number, patch in enumerate(cluster["kubeadmConfigPatches"]):
            with inside(f"kubeadmConfigPatches[{number}]"):
                kubeadm.apply(patch, topology, host, is_first=at == first)
        for number, patch in enumerate(node["kubeadmConfigPatches"]):
            with inside(where := f"nodes[{at}].kubeadmConfigPatches[{number}]"):
                unread = kubeadm.apply(patch, topology, host, is_first=at == first)
            warnings += [f"{where}: as in kind, this node does not read its {kind}" for kind in unread]
    return warnings
