"""Computes the kubeadm configuration that kind would write to a node. Pure.

kind fills in a template, and applies the cluster's patches and then the node's. In each group, the merge
patches come before those in the JSON 6902 format. A patch applies to the document with its `kind` and, if it
names one, its `apiVersion`.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import Field, ListOf, Record, Text
from hardway.kind import patches
from hardway.kind.draft import Document, Draft, Place
from hardway.kind.patches import Patch, PatchText

type Fields = Mapping[str, Any]
CLUSTER, INIT, JOIN = "ClusterConfiguration", "InitConfiguration", "JoinConfiguration"
KUBELET, PROXY = "KubeletConfiguration", "KubeProxyConfiguration"
KINDS = (CLUSTER, INIT, JOIN, KUBELET, PROXY)
OTHER_VERSIONS = {KUBELET: "kubelet.config.k8s.io/v1beta1", PROXY: "kubeproxy.config.k8s.io/v1alpha1"}
CRI_SOCKET = "unix:///run/containerd/containerd.sock"
SKIP_PROXY = "addon/kube-proxy"
FLAG_FIELDS = ("extraArgs", "kubeletExtraArgs")
OPERATIONS = Record(
    *(Field(name, Text(), "", optional=True) for name in ("group", "version", "kind")),
    Field("patch", PatchText()),
)
PATCH_FIELDS = (
    Field("kubeadmConfigPatches", ListOf(PatchText()), ()),
    Field("kubeadmConfigPatchesJSON6902", ListOf(OPERATIONS), ()),
)


@dataclass(frozen=True)
class Change:
    """One document of a merge patch, or a JSON 6902 patch if there is no `body`."""

    patch: Patch
    kind: str
    api_version: str
    body: Node | None = None

    def skipped(self, reason: str) -> Invalid:
        return self.patch.flaw(f"skipped, as in kind: {reason}", self.body.line if self.body else 0)


def changes(owner: Fields) -> Iterator[Change]:
    """Yield the patches of the cluster or of a node, in the order in which kind applies them."""
    for patch in owner["kubeadmConfigPatches"]:
        for body in patch.yaml():
            if not isinstance(body.value, dict):
                raise patch.flaw("must be a mapping", body.line)
            kind, api_version = (body.value.get(key, Node(None)) for key in ("kind", "apiVersion"))
            yield Change(patch, str(kind.value or ""), str(api_version.value or ""), body)
    for each in owner["kubeadmConfigPatchesJSON6902"]:
        yield Change(each["patch"], each["kind"], f"{each['group']}/{each['version']}".removeprefix("/"))


def pairs(values: Mapping[str, object]) -> str:
    """Format a mapping as the value of a flag."""
    texts = {key: str(value).lower() if isinstance(value, bool) else value for key, value in values.items()}
    return ",".join(f"{key}={texts[key]}" for key in sorted(texts))


@dataclass(frozen=True)
class Template:
    """kind's defaults for a cluster. `minor` is the Kubernetes version of the node image."""

    name: str
    minor: int
    cluster: Fields

    @property
    def has_flag_lists(self) -> bool:
        """True if flags are lists of names and values, as they are since kubeadm's v1beta4."""
        return self.minor >= 36

    def api_version(self, kind: str) -> str:
        number = 4 if self.has_flag_lists else 3 if self.minor >= 23 else 2
        return OTHER_VERSIONS.get(kind, f"kubeadm.k8s.io/v1beta{number}")

    def _flags(self, flags: Mapping[str, str]) -> object:
        return (
            [{"name": key, "value": value} for key, value in flags.items()] if self.has_flag_lists else flags
        )

    def cluster_configuration(self) -> Document:
        networking, gates = self.cluster["networking"], self.cluster["featureGates"]
        gated = {"feature-gates": pairs(gates)} if gates else {}
        return {
            "apiServer": {
                "certSANs": ["localhost", networking["apiServerAddress"]],
                "extraArgs": self._flags({"runtime-config": pairs(self.cluster["runtimeConfig"]), **gated}),
            },
            "controllerManager": {"extraArgs": self._flags({**gated, "enable-hostpath-provisioner": "true"})},
            "scheduler": {"extraArgs": self._flags(gated)},
            "networking": {name: networking[name] for name in ("podSubnet", "serviceSubnet")},
        }

    def node_configuration(self, kind: str, name: str, addresses: str, labels: Mapping[str, str]) -> Document:
        flags = {
            "node-ip": addresses,
            "provider-id": f"kind://docker/{self.name}/{name}",
            "node-labels": pairs(labels),
        }
        skips_proxy = kind == INIT and self.cluster["networking"]["kubeProxyMode"] == "none"
        return {
            "nodeRegistration": {"criSocket": CRI_SOCKET, "kubeletExtraArgs": self._flags(flags)},
            "skipPhases": ["preflight", *([SKIP_PROXY] if skips_proxy else [])],
        }

    def kubelet_configuration(self) -> Document:
        return {
            "cgroupDriver": "systemd",
            "cgroupRoot": "/kubelet",
            "failSwapOn": False,
            "imageGCHighThresholdPercent": 100,
            "evictionHard": dict.fromkeys(
                ("nodefs.available", "nodefs.inodesFree", "imagefs.available"), "0%"
            ),
            "featureGates": self.cluster["featureGates"],
        }

    def proxy_configuration(self) -> Document:
        return {
            "mode": self.cluster["networking"]["kubeProxyMode"],
            "featureGates": self.cluster["featureGates"],
            "iptables": {"minSyncPeriod": "1s"},
            "conntrack": {"maxPerCore": 0},
        }

    def reason_to_skip(self, change: Change) -> str:
        """Return why a patch applies to no document, or "" if it applies to one."""
        if change.kind not in KINDS:
            return f"its `kind` is not one of {', '.join(KINDS)}"
        if change.api_version not in ("", expected := self.api_version(change.kind)):
            return f"it is for {change.api_version}, but Kubernetes 1.{self.minor} has {expected}"
        if change.kind == PROXY and self.cluster["networking"]["kubeProxyMode"] == "none":
            return "`kubeProxyMode` is none"
        return ""

    def patched(self, kind: str, defaults: Document, given: Sequence[Change], draft: Draft) -> Place:
        """Return the effective document of this kind, as the only member of a mapping. Raises Invalid."""
        document = Node.of(defaults)
        for change in given:
            if change.kind != kind or self.reason_to_skip(change):
                continue
            if change.body is None:
                document = patches.operated(document, change.patch)
                continue
            special: dict[str, patches.Merger] = {"certSANs": _joined}
            if self.has_flag_lists:
                special |= dict.fromkeys(FLAG_FIELDS, partial(_merged_flags, change, draft))
            document = patches.merged(document, change.body, special)
        header = ("apiVersion", "kind", "metadata")
        body = {key: member for key, member in document.value.items() if key not in header}
        return Place(Node({kind: replace(document, value=body)}), kind)


def _items(node: Node | None) -> list[Node]:
    return node.value if node and isinstance(node.value, list) else []


def _joined(target: Node | None, patch: Node) -> Node:
    """Add the items of a list to those that are already there."""
    if patch.value is not None and not isinstance(patch.value, list):
        return patch  # it is refused when the document is read
    return Node(list({each.text: each for each in (*_items(target), *_items(patch))}.values()), patch.line)


def _merged_flags(change: Change, draft: Draft, target: Node | None, patch: Node) -> Node:
    """Merge two lists of flags by name. A flag without a value is removed."""
    items = _items(patch)
    if isinstance(patch.value, dict) and change.api_version:
        problem = f"skipped, as in kind: with {change.api_version}, flags must be a list of names and values"
        draft.warn(change.patch.flaw(problem, patch.line))
    elif isinstance(patch.value, dict):
        items = [Node({"name": Node.of(key), "value": each}, each.line) for key, each in patch.value.items()]
    elif patch.value is not None and not isinstance(patch.value, list):
        raise change.patch.flaw("flags must be a list of names and values", patch.line)
    flags = list(_items(target))
    for item in items:
        if (name := _name_of(item)) is None:
            raise change.patch.flaw("each flag must have a `name` and a `value`", item.line)
        at = next((at for at, each in enumerate(flags) if _name_of(each) == name), len(flags))
        is_removed = (
            item.value.keys() <= {"name", "value"} and item.value.get("value", Node(None)).value is None
        )
        flags[at : at + 1] = [] if is_removed else [item]
    return Node(flags, patch.line)


def _name_of(flag: Node) -> str | None:
    return flag.value["name"].text if isinstance(flag.value, dict) and "name" in flag.value else None
