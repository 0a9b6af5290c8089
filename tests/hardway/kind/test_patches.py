"""Patches are merged and skipped by kind's rules, and an error names the line of the user's file."""

import json
import subprocess
import sys

import pytest
import yaml

from apimachinery.userfiles.nodes import Invalid
from deploy import ROOT
from deploy.plan import configs
from tests.hardway.kind.translated import HEAD, MACHINE, flags, parsed, patches, translate

NODE = "kind-control-plane"
START = "kubeadmConfigPatches:\n- |\n  kind: "
CRI = 'plugins."io.containerd.grpc.v1.cri"'


def server(settings: str, version: str = "") -> str:
    head = f"apiVersion: kubeadm.k8s.io/{version}\n" if version else ""
    return f"{head}kind: ClusterConfiguration\napiServer: {settings}"


def operations(*items: object, kind: str = "ClusterConfiguration", version: str = "v1beta4") -> str:
    patch = {"group": "kubeadm.k8s.io", "version": version, "kind": kind, "patch": json.dumps(items)}
    return yaml.safe_dump({"kubeadmConfigPatchesJSON6902": [patch]})


def containerd(*texts: str) -> str:
    return yaml.safe_dump({"containerdConfigPatches": list(texts)})


@pytest.mark.parametrize("image", ["kindest/node:v1.35.0", "kindest/node:v1.37.0"])
def test_names_add_up_and_flags_are_merged_by_name(image: str) -> None:
    first = server("{certSANs: [one.test], extraArgs: {v: '3', event-ttl: 2h, audit-log-maxage: '1'}}")
    second = server("{certSANs: [two.test, one.test], extraArgs: {v: '4', event-ttl: null}}")
    found = parsed(
        patches(first) + yaml.safe_dump({"nodes": [{"kubeadmConfigPatches": [second]}]}), image=image
    )
    assert found.certificate_names == ("localhost", "127.0.0.1", "one.test", "two.test")
    assert found.units["apiserver"].flags == {"v": "4", "audit-log-maxage": "1"}


@pytest.mark.parametrize(
    ("tag", "version", "is_applied"),
    [
        *(("v1.36.0", "v1beta3", False), ("v1.35.0", "v1beta3", True), ("v1.35.0", "v1beta2", False)),
        *(("v1.29.0", "v1beta3", True), ("v1.21.0", "v1beta2", True)),
        ("v1.37.0", "v1beta3", False),
        ("v1.36.0", "v1beta4", False),  # that version has no mappings of flags
    ],
)
def test_a_patch_applies_only_to_the_version_of_the_image(tag: str, version: str, is_applied: bool) -> None:
    text = patches(server("{extraArgs: {event-ttl: 2h}}", version))
    translation = translate(text, image=f"kindest/node:{tag}", other_version="1.36")
    assert ("event-ttl" in str(translation.topology)) is is_applied
    assert any("skipped, as in kind" in each for each in translation.warnings) is not is_applied


@pytest.mark.parametrize("patch", ["{kind: ResetConfiguration}", "maxPods: 3"])
def test_a_patch_for_no_document_is_skipped(patch: str) -> None:
    translation = translate(patches(patch))
    assert translation.topology == translate("").topology and "its `kind`" in translation.warnings[0]


def test_operations_come_after_merge_patches_and_see_kinds_defaults() -> None:
    text = operations(
        {"op": "replace", "path": "/apiServer/certSANs/2", "value": "new.test"},
        {"op": "add", "path": "/apiServer/extraArgs/-", "value": {"name": "event-ttl", "value": "2h"}},
    )
    found = parsed(text + patches(server("{certSANs: [old.test]}")))
    assert (
        found.certificate_names[2:] == ("new.test",) and flags(found, NODE, "apiserver")["event-ttl"] == "2h"
    )


def test_a_flag_replaces_the_value_that_kind_has_derived() -> None:
    init = (
        "{kind: InitConfiguration, nodeRegistration: {kubeletExtraArgs: {node-labels: ingress-ready=true}}}"
    )
    text = patches(init, server("{extraArgs: {feature-gates: WatchList=false}}"))
    text += "featureGates: {ImageVolume: false}\nnodes: [{labels: {a: b}}]"
    found = parsed(text)
    assert (
        found.nodes[0].labels == {"ingress-ready": "true"} and "does not get a" in translate(text).warnings[0]
    )
    assert flags(found, NODE, "apiserver")["feature-gates"] == "WatchList=false"
    assert flags(found, NODE, "scheduler")["feature-gates"] == "ImageVolume=false"
    assert yaml.safe_load(configs.kubelet_config(found, MACHINE))["featureGates"] == {"ImageVolume": False}


def test_a_kubelet_patch_keeps_kinds_other_thresholds() -> None:
    found = parsed(patches("{kind: KubeletConfiguration, evictionHard: {memory.available: 1Gi}}"))
    assert (
        found.kubelet["evictionHard"].items() >= {"memory.available": "1Gi", "nodefs.available": "0%"}.items()
    )


def test_containerd_patches_are_merged_before_they_are_translated() -> None:
    mirror = f'[{CRI}.registry.mirrors."a.test"]\nendpoint = ["%s"]'
    text = containerd(
        mirror % "old.test", mirror % "new.test", "version = 3\n" + mirror % "x", "[debug]\nlevel='a'"
    )
    text += """containerdConfigPatchesJSON6902: ['[{"op": "remove", "path": "/debug"}]']"""
    assert parsed(text).registries["a.test"].mirrors == ("https://new.test",)


def test_tls_and_logins_of_registries() -> None:
    text = containerd(f"""
        [{CRI}.registry.configs."m.test".tls]
          insecure_skip_verify = true
        [{CRI}.registry.mirrors."docker.io"]
          endpoint = ["https://m.test"]
        [{CRI}.registry.configs."a.test".tls]
          ca_file = "/certs/ca.crt"
        [{CRI}.registry.configs."registry-1.docker.io".auth]
          username = "me"
          password = "MARKER"
    """)
    text += "nodes: [{extraMounts: [{hostPath: tls, containerPath: /certs}]}]"
    found, translation = parsed(text).registries, translate(text)
    assert (found["docker.io"].skip_verify, found["a.test"].ca) == (("m.test",), "/project/tls/ca.crt")
    assert translation.logins == {"https://index.docker.io/v1/": {"username": "me", "password": "MARKER"}}
    assert "MARKER" not in str(translation.topology) and "kubelet/config.json" in str(translation.topology)


@pytest.mark.parametrize(
    "text",
    [
        f"{START}ClusterConfiguration\n  apiServer:\n    typo: 1 # HERE\n  dns: {{}}",
        f"{START}JoinConfiguration\n  ---\n  a: b: c # HERE\n  d: e",
        f"{START}ClusterConfiguration\n  apiServer:\n    certSANs:\n    - a b # HERE",
        f"{START}KubeProxyConfiguration\n  mode: other # HERE",
        'kubeadmConfigPatches:\n- "kind: ClusterConfiguration\\n\\ntypo: 1" # HERE\n\nname: a',
        "kubeadmConfigPatchesJSON6902:\n- kind: KubeletConfiguration\n"
        "  patch: |\n    - {op: add, path: /a, value: 1}\n    - {op: remove, path: /b} # HERE",
        f"containerdConfigPatches:\n- |\n  [{CRI}]\n    enable_cdi = true\n    other = 1 # HERE",
        "containerdConfigPatches:\n- |\n  a = 1\n  b = # HERE\n  c = 1",
        "featureGates:\n  ImageVolume: true\n  Bygone: true # HERE",
        "nodes:\n- extraMounts:\n  - hostPath: a\n    containerPath: /usr # HERE",
        "networking:\n  ipFamily: ipv4\n  podSubnet: 10.1.0.0/28 # HERE",
    ],
)
def test_an_error_names_the_line_of_the_file(text: str) -> None:
    with pytest.raises(Invalid) as caught:
        translate(text)
    assert "HERE" in (HEAD + text).splitlines()[caught.value.line - 1]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (containerd("a = " + "[" * 5000 + "]" * 5000), "nested deeper"),
        (containerd("[" + ".".join("a" * 900) + "]"), "nested deeper"),
        (containerd("[" + ".".join("a" * 3000) + "]"), "nested deeper"),
        (containerd("a = " + "9" * 6000), "too many digits"),
        (containerd("#" * 70000), "at most 65536 characters"),
        (patches("a: " + "[" * 5000 + "]" * 5000), "nested deeper"),
        (operations(*({"op": "copy", "from": "", "path": f"/a{n}"} for n in range(40))), "too large"),
    ],
    ids=range(7),
)
def test_embedded_text_has_limits(text: str, message: str) -> None:
    with pytest.raises(Invalid, match=message):
        translate(text)


# The check imports daemons and freezes the collector, so it runs in a process of its own.
CHECK = """
import sys
from hardway.kind import config
from tests.hardway.kind.translated import translate
for text in sys.argv[1:]:
    try:
        config.check_with_daemons(translation := translate(text))
        print(translation.warnings)
    except ValueError as error:
        print(error.line, error)
"""


@pytest.mark.slow
def test_the_daemons_refuse_a_setting_at_its_line() -> None:
    cases = {
        "": "[]",
        f"{START}KubeletConfiguration\n  maxPods: '50'": "6 KubeletConfiguration.maxPods: ",
        f"{START}ClusterConfiguration\n  scheduler:\n    extraArgs:\n      v: '1'\n      typo: a": (
            "9 ClusterConfiguration.scheduler.extraArgs.typo: unknown flag"
        ),
        "runtimeConfig: {apps/v1: false}": "3 runtimeConfig: --runtime-config: apps/v1 cannot be turned off",
    }
    printed = subprocess.check_output([sys.executable, "-c", CHECK, *cases], cwd=ROOT, text=True).splitlines()
    assert [line[: len(each)] for line, each in zip(printed, cases.values(), strict=True)] == [
        *cases.values()
    ]
