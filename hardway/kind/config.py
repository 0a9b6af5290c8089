"""Translates kind's `v1alpha4` configuration to a topology.

The translation starts from what kind would build: `effective` applies its defaults and the patches. Each
value of the result either has its effect, or is refused with its line in the user's file.
"""

import ipaddress
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import (
    Choice,
    EvenIfEmpty,
    Field,
    ListOf,
    MapOf,
    Parsed,
    Record,
    Switch,
    Text,
    Whole,
)
from componentbase import version
from deploy import advice
from deploy.bringup import passedon
from deploy.plan import sizes
from deploy.topology import fields, reading
from hardway.kind import containerd, effective, kubeadm, mounts
from hardway.kind.draft import Document, Draft, Place
from hardway.kind.effective import Change, Template

type Fields = Mapping[str, Any]
API_VERSION = "kind.x-k8s.io/v1alpha4"
DEFAULT = Node.of({"kind": "Cluster", "apiVersion": API_VERSION})
DEFAULT_NAME = "kind"
PREFIX = advice.KIND_PREFIX  # of the cluster's name in Hardway, and of its context
CONTROL_PLANE = "control-plane"
MAX_NAME = 63 - len(f"-{CONTROL_PLANE}")
NODE_IMAGE = re.compile(r"(?:.*/)?kindest/node(?::(?P<tag>[^@]+))?(?:@.+)?")
# kind's default ranges for IPv4 and IPv6, after the topology's name for the field.
SUBNETS = {
    "podSubnet": ("pods", "10.244.0.0/16", "fd00:10:244::/56"),
    "serviceSubnet": ("services", "10.96.0.0/16", "fd00:10:96::/112"),
}
# The hosts get the first of these networks that overlaps neither of those ranges.
HOST_NETWORKS = ("10.240.0.1/24", "172.30.240.1/24", "192.168.240.1/24")
# kind has none of these, so a project installs its own.
LEFT_OUT = ("metrics", "ingress", "webui")
LOGINS = "pki/registry-logins.json"  # in the state folder, so that the topology has no passwords

PORT = Record(
    Field("containerPort", Whole(1, 65535)),
    Field("hostPort", Whole(-1, 65535), 0, optional=True),
    Field("listenAddress", fields.LISTEN_ADDRESS, "127.0.0.1", optional=True),
    Field("protocol", Choice(("TCP", "UDP")), "TCP", optional=True),
)
NODE = Record(
    Field("role", Choice((CONTROL_PLANE, "worker")), CONTROL_PLANE, optional=True),
    Field("image", Text(), "", optional=True),
    Field("labels", fields.LABELS, {}),
    Field("extraMounts", ListOf(mounts.MOUNT), ()),
    Field("extraPortMappings", ListOf(PORT), ()),
    *effective.PATCH_FIELDS,
)
NETWORKING = Record(
    Field("ipFamily", Choice(("ipv4", "dual", "ipv6")), "ipv4", optional=True),
    Field("apiServerAddress", fields.LISTEN_ADDRESS, "127.0.0.1", optional=True),
    Field("apiServerPort", Whole(-1, 65535), 0, optional=True),
    *(Field(name, Text(), "", optional=True) for name in SUBNETS),
    Field("disableDefaultCNI", Switch(), False, optional=True),
    Field("kubeProxyMode", Choice(("iptables", "nftables", "ipvs", "none")), "iptables", optional=True),
    Field("dnsSearch", EvenIfEmpty(ListOf(Text())), None),
)
CLUSTER = Record(
    Field("kind", Choice(("Cluster",))),
    Field("apiVersion", Choice((API_VERSION,))),
    Field("name", Parsed("text", str), "", optional=True),
    Field("nodes", ListOf(NODE), ()),
    Field("networking", NETWORKING, {}),
    Field("featureGates", fields.GATES, {}),
    Field("runtimeConfig", MapOf(fields.FlagValue(), Text(), "API"), {}),
    *containerd.PATCH_FIELDS,
    *effective.PATCH_FIELDS,
)


@dataclass(frozen=True, kw_only=True)
class Given:
    """Values from outside the file. `name` and `image` replace the file's, unless they are empty."""

    name: str = ""
    image: str = ""
    other_version: str = ""  # used without an image, or if the image's version cannot be emulated
    folder: Path  # relative paths start here
    free_port: int  # for the API server, unless the file names a port
    spare_ports: Iterable[int] = ()  # for the port mappings that name none


@dataclass(frozen=True)
class Translation:
    """A cluster's name in kind, and its topology."""

    name: str
    draft: Draft
    propagated: Sequence[Path]  # the folders in which a node must see later mounts
    logins: Document  # the `auths` of the file LOGINS, which the topology shares unless they are empty
    has_daemon_settings: bool

    @property
    def topology(self) -> Document:
        return self.draft.topology

    @property
    def warnings(self) -> Sequence[str]:
        """A line for each setting that does less than it seems to."""
        return self.draft.warnings


def check_options(given: Given) -> None:
    """Check the values from outside the file, whose errors must not name a line of it. Raises Invalid."""
    if given.name:
        _check_name("--name or $KIND_CLUSTER_NAME", given.name)
    if given.image:
        _release("--image", given.image, given, [])


def _check_name(where: str, name: str) -> None:
    if len(name) > MAX_NAME or not fields.HOST_NAME.fullmatch(name):
        raise Invalid(where, f"{name!r} must be a lower-case DNS name of at most {MAX_NAME} characters")


def translate(root: Node, given: Given) -> Translation:
    """Translate a configuration. Raises Invalid."""
    file, cluster = Place(root), _with_defaults(root)
    name, nodes = given.name or cluster["name"] or DEFAULT_NAME, cluster["nodes"]
    _check_name("name", name)
    draft = _start(name, cluster["networking"], given, file)
    if release := _version(nodes, given, draft.warnings) or given.other_version:
        draft.topology["kubernetesVersion"] = version.release(release)
    mounted = list(mounts.read(nodes, file / "nodes", given.folder))
    first = [node["role"] for node in nodes].index(CONTROL_PLANE)
    template = Template(name, _minor(given.image or nodes[first]["image"], given), cluster)
    _add_kubeadm(template, kubeadm.Translator(draft, file, mounted, first))
    runtime = containerd.Translator(draft, mounted)
    runtime.run(cluster)
    _add_ports(draft, nodes, file / "nodes", iter(given.spare_ports))
    mounts.add_shares(draft, mounted)
    if runtime.logins:
        draft.append(
            "shares", {"folder": LOGINS, "at": containerd.LOGIN_FILE}, file / "containerdConfigPatches"
        )
    try:
        reading.from_document(Node.of(draft.topology), given.folder)
    except Invalid as error:
        raise draft.traced(error) from None
    propagated = [each.source for each in mounted if each.is_propagated]
    is_patched = any(owner[each.name] for owner in (cluster, *nodes) for each in effective.PATCH_FIELDS)
    return Translation(name, draft, propagated, runtime.logins, is_patched or bool(cluster["runtimeConfig"]))


def check_with_daemons(translation: Translation) -> None:
    """Let the daemons check their flags and fields, and warn of those without an effect. Raises Invalid.

    This imports the daemons, which takes a while, so kind's defaults alone are not checked.
    """
    if not translation.has_daemon_settings:
        return
    draft = translation.draft
    try:
        notes = passedon.check(reading.parse(draft.topology))
    except Invalid as error:
        raise draft.traced(error) from None
    for note in map(draft.traced, notes):
        if note.line:  # or it is one of kind's defaults
            draft.warn(note)


def _with_defaults(root: Node) -> Fields:
    if isinstance(root.value, dict) and "apiVersion" in root.value:  # it explains any unknown field
        CLUSTER.fields["apiVersion"].read(root.value["apiVersion"], "apiVersion")
    cluster = CLUSTER.read(root, "")
    cluster["nodes"] = cluster["nodes"] or (NODE.read(Node({}), ""),)
    roles = [node["role"] for node in cluster["nodes"]]
    for role, most in ((CONTROL_PLANE, sizes.MAX_HOSTS["controller"]), ("worker", sizes.MAX_HOSTS["worker"])):
        if roles.count(role) > most:
            raise Invalid("nodes", f"at most {most} nodes can have the role {role}")
    if CONTROL_PLANE not in roles:
        raise Invalid("nodes", f"at least one node must have the role {CONTROL_PLANE}")
    networking = cluster["networking"]
    if networking["ipFamily"] == "ipv6":
        raise Invalid("networking.ipFamily", "ipv6 is not supported; use dual")
    for name, (_, ipv4, ipv6) in SUBNETS.items():
        networking[name] = networking[name] or (
            f"{ipv4},{ipv6}" if networking["ipFamily"] == "dual" else ipv4
        )
    return cluster


def _start(name: str, networking: Fields, given: Given, file: Place) -> Draft:
    """Return a draft with the settings that no patch can change."""
    draft = Draft(
        {
            "name": PREFIX + name,
            "addons": dict.fromkeys(LEFT_OUT, False),
            "defaultStorageClass": "standard",
            "publishNodePorts": False,
        }
    )
    place = file / "networking"
    port = networking["apiServerPort"] if networking["apiServerPort"] > 0 else given.free_port
    draft.set(("outside",), f"{networking['apiServerAddress']}:{port}", place / "apiServerAddress")
    draft.set(("network", "ipFamily"), networking["ipFamily"], place / "ipFamily")
    if networking["disableDefaultCNI"]:
        draft.set(("network", "podNetwork"), "none", place / "disableDefaultCNI")
        draft.set(("network", "policies"), False, place / "disableDefaultCNI")  # kind's CNI enforces them
    if networking["dnsSearch"] is not None:
        draft.set(("network", "dnsSearch"), list(networking["dnsSearch"]), place / "dnsSearch")
    return draft


def _add_kubeadm(template: Template, translator: kubeadm.Translator) -> None:
    """Compute the documents that the nodes read, and add them to the draft."""
    draft, nodes, first = translator.draft, template.cluster["nodes"], translator.first
    general = list(effective.changes(template.cluster))
    own = [list(effective.changes(node)) for node in nodes]
    _warn_of_skipped(template, draft, general, own, first)

    def patched(kind: str, defaults: Document, at: int = first) -> Place:
        return template.patched(kind, defaults, [*general, *own[at]], draft)

    document = patched(effective.CLUSTER, template.cluster_configuration())
    cluster = kubeadm.read(kubeadm.CLUSTER, document)
    _add_ranges(draft, cluster["networking"], document / "networking", translator.file / "networking")
    _add_hosts(draft, template.name, nodes, translator.file / "nodes")
    translator.cluster(cluster, document)
    for at, (node, host) in enumerate(zip(nodes, draft.topology["hosts"], strict=False)):
        kind = effective.INIT if at == first else effective.JOIN
        defaults = template.node_configuration(kind, host["name"], host["address"], node["labels"])
        translator.node(at, patched(kind, defaults, at), is_alone=len(nodes) == 1)
    translator.kubelet(patched(effective.KUBELET, template.kubelet_configuration()))
    translator.proxy(patched(effective.PROXY, template.proxy_configuration()))
    translator.finish()


def _warn_of_skipped(
    template: Template, draft: Draft, general: Sequence[Change], own: Sequence[Sequence[Change]], first: int
) -> None:
    for at, given in ((None, general), *enumerate(own)):
        for change in given:
            if reason := template.reason_to_skip(change):
                draft.warn(change.skipped(reason))
            elif at is not None and (at == first) is (change.kind == effective.JOIN):
                draft.warn(change.skipped(f"this node does not read its {change.kind}"))


def _add_ranges(draft: Draft, networking: Fields, patched: Place, written: Place) -> None:
    is_dual = draft.topology["network"]["ipFamily"] == "dual"
    taken = []
    for name, (ours, _, _) in SUBNETS.items():
        place = (patched / name).or_else(written / name)
        try:
            ranges = [
                ipaddress.ip_network(each.strip(), strict=False) for each in networking[name].split(",")
            ]
        except ValueError:
            raise place.flaw("must be one network, or two with a comma between them") from None
        versions = [each.version for each in ranges]
        if not is_dual and versions != [4]:
            raise place.flaw("must be one IPv4 network; an IPv6 network needs `ipFamily: dual`")
        if is_dual and versions != [4, 6]:
            raise place.flaw(
                "with `ipFamily: dual`, only an IPv4 network followed by an IPv6 one is supported"
            )
        draft.set(("network", ours), str(ranges[0]), place)
        if is_dual:
            draft.set(("network", "ipv6", ours), str(ranges[1]), place)
        taken.append(ranges[0])
    free = (
        each for each in HOST_NETWORKS if not any(map(ipaddress.ip_interface(each).network.overlaps, taken))
    )
    draft.topology["network"]["router"] = next(free, HOST_NETWORKS[0])
    draft.set(("network", "clusterDomain"), networking["dnsDomain"], patched / "dnsDomain")
    draft.origins["network.nodeMaskSize"] = draft.origins["network.pods"]


def _add_hosts(draft: Draft, cluster: str, nodes: Sequence[Fields], place: Place) -> None:
    """Add a host for each node, in the same order and with kind's names, followed by the balancer."""
    roles = [node["role"] for node in nodes]
    router = ipaddress.IPv4Interface(draft.topology["network"]["router"]).ip
    for at, node in enumerate(nodes):
        number = roles[: at + 1].count(node["role"])
        host = {
            "name": f"{cluster}-{node['role']}{number if number > 1 else ''}",
            "role": "worker" if node["role"] == "worker" else fields.BOTH_ROLES,
            "address": str(router + 2 + at),
            "labels": dict(node["labels"]),
        }
        draft.append("hosts", host, place / at)
    draft.append("hosts", {"name": "balancer", "role": "balancer", "address": str(router + 1)}, place)


def _minor(image: str, given: Given) -> int:
    """Return the version that the project's patches were written for, even if the cluster runs another."""
    found = re.search(r":v?1\.(\d{1,3})", image.rpartition("/")[2]) or re.match(
        r"v?1\.(\d\d)", given.other_version
    )
    return int(found[1]) if found else version.MINORS[-1]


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


def _add_ports(draft: Draft, nodes: Sequence[Fields], place: Place, spare: Iterator[int]) -> None:
    for at, node in enumerate(nodes):
        for number, port in enumerate(node["extraPortMappings"]):
            here = place / at / "extraPortMappings" / number
            entry = {
                "host": draft.topology["hosts"][at]["name"],
                "port": port["containerPort"],
                "protocol": port["protocol"],
                "listenAddress": port["listenAddress"],
                "listenPort": port["hostPort"] if port["hostPort"] > 0 else next(spare, 0),
            }
            draft.append("hostPorts", entry, here, listenPort="hostPort")
            if port["hostPort"] <= 0:
                draft.warn(here.flaw(f"it has no `hostPort`, so it gets the port {entry['listenPort']}"))
