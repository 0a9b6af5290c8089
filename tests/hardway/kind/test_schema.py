"""Every field of kind's and kubeadm's configuration changes the cluster, is refused, or is listed as moot."""

from typing import Any

import pytest
import yaml

from apimachinery.userfiles.nodes import Invalid
from apimachinery.userfiles.shapes import Anything, Record, walk
from deploy import ROOT
from hardway.kind import config, kubeadm
from hardway.kind.shapes import Only, Unsupported
from tests.hardway.kind.translated import patches, translate

pytestmark = pytest.mark.medium

SCHEMAS = {
    "Cluster": config.CLUSTER,
    "ClusterConfiguration": kubeadm.CLUSTER,
    "InitConfiguration": kubeadm.NODE,
}
MANUAL = (ROOT / "docs/kind.md").read_text()
KUBELET = "kubelet.config.k8s.io"
OPERATIONS = {"group": KUBELET, "version": "v1beta1", "kind": "KubeletConfiguration"}
OPERATIONS |= {"patch": "[{op: add, path: /maxPods, value: 7}]"}
MIRROR = """[{op: add, path: /plugins/io.containerd.grpc.v1.cri/registry,
    value: {mirrors: {a.test: {endpoint: [b.test]}}}}]"""
# The least that an item of each list needs.
ITEMS: dict[str, dict[str, Any]] = {
    "extraMounts": {"hostPath": "/a", "containerPath": "/a"},
    "extraPortMappings": {"containerPort": 80, "hostPort": 80},
    "kubeadmConfigPatchesJSON6902": OPERATIONS,
    "extraVolumes": {"hostPath": "/a", "mountPath": "/b"},
}
# A value other than the default, by the name of a field.
VALUES: dict[str, object] = {
    **dict.fromkeys(("name", "kind", "apiVersion", "group", "version", "dnsDomain"), "other"),
    **dict.fromkeys(("hostPath", "containerPath", "mountPath", "dataDir"), "/other"),
    **dict.fromkeys(("readOnly", "selinuxRelabel", "disableDefaultCNI", "disabled"), True),
    **dict.fromkeys(("containerPort", "hostPort", "apiServerPort"), 8000),
    **dict.fromkeys(("listenAddress", "apiServerAddress"), "127.0.0.2"),
    **dict.fromkeys(("podSubnet", "serviceSubnet"), "10.1.0.0/16"),
    **dict.fromkeys(("labels", "extraArgs", "kubeletExtraArgs"), {"a": "b"}),  # noqa: RUF024 - never changed
    "role": "worker",
    "image": "kindest/node:v1.35.0",
    "propagation": "HostToContainer",
    "protocol": "UDP",
    "ipFamily": "dual",
    "kubeProxyMode": "ipvs",
    "dnsSearch": [],
    "featureGates": {"ImageVolume": False},
    "runtimeConfig": {"batch/v1": "false"},
    "certSANs": ["a.test"],
    "taints": [{"key": "a", "effect": "NoSchedule"}],
    "skipPhases": ["addon/coredns"],
    "patch": "[]",
    "kubeadmConfigPatches": ["{kind: KubeletConfiguration, maxPods: 7}"],
    "containerdConfigPatches": ['plugins."io.containerd.grpc.v1.cri".registry.mirrors.a.endpoint = ["b"]'],
    "containerdConfigPatchesJSON6902": [MIRROR],
}


def leaves(record: Record) -> list[tuple[str, Any]]:
    fields = list(walk(record))
    return [(path, field.shape) for path, field in fields if not any(walk(field.shape))]


def outcome(kind: str, path: str, *value: object) -> object:
    """Translate a file that has all parents of the field, and the field itself if there is a value."""
    root = parent = {}
    *parents, name = path.split(".")
    for key in parents:
        child = dict(ITEMS.get(key.removesuffix("[]"), {}))
        if key == "extraVolumes[]":
            parent["extraArgs"] = {"a": "/b/c"}
        parent[key.removesuffix("[]")] = [child] if key.endswith("[]") else child
        parent = child
    if value:
        parent[name] = value[0]
    if kind != "Cluster":
        root = yaml.safe_load(patches(yaml.safe_dump({"kind": kind, **root})))
    text = yaml.safe_dump({"apiVersion": config.API_VERSION, "kind": "Cluster", **root})
    translation = translate(text)
    return translation.topology, translation.propagated


@pytest.mark.parametrize(
    ("kind", "path", "shape"),
    [
        pytest.param(kind, *leaf, id=f"{kind}.{leaf[0]}")
        for kind, record in SCHEMAS.items()
        for leaf in leaves(record)
    ],
)
def test_a_field_has_an_effect_or_is_refused(kind: str, path: str, shape: object) -> None:
    name, usual = path.rpartition(".")[2], outcome(kind, path)
    if isinstance(shape, Unsupported | Only):
        with pytest.raises(Invalid, match=rf"\.{name}: .*supported"):
            outcome(kind, path, "other")
    elif isinstance(shape, Anything) or name == "selinuxRelabel":
        assert f"`{name}`" in MANUAL.partition("have no effect, because")[0].rpartition("\n\n")[2]
    elif path in ("kind", "apiVersion", "nodes[].role"):
        with pytest.raises(Invalid, match=name):
            outcome(kind, path, VALUES[name])
    else:
        assert outcome(kind, path, VALUES[name]) != usual


def test_the_manual_names_every_field_of_kinds_file() -> None:
    assert [path for path, field in walk(config.CLUSTER) if f"`{field.name}`" not in MANUAL] == []
