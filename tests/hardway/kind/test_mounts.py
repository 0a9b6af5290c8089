"""A path that has a meaning on a kind node has that meaning on ours, or is refused."""

from pathlib import Path

import pytest
import yaml

from apimachinery.userfiles.nodes import Invalid
from deploy.bringup.plan import Plan
from deploy.plan.state import State
from pki import layout
from tests.hardway.kind.translated import MACHINE, flags, parsed, patches

NODE = "kind-control-plane"


def mounted(*paths: str, others: tuple[dict[str, str], ...] = ()) -> str:
    mounts = [{"hostPath": f"/m{at}", "containerPath": path} for at, path in enumerate(paths)]
    return yaml.safe_dump({"nodes": [{"extraMounts": mounts}, *others]})


def shares(text: str, node: int = 0) -> dict[str, str]:
    found = parsed(text)
    return {share.at: str(share.folder) for share in found.shares_of(found.nodes[node])}


def test_all_volumes_are_stored_in_the_folder_that_is_mounted_for_them() -> None:
    text = mounted("/var/local-path-provisioner/", others=({"role": "worker"},))
    paths = ("/var/local-path-provisioner", "/var/lib/local-path", "/var/lib/local-path-shared")
    assert shares(text) == dict.fromkeys(paths, "/m0")
    assert shares(text, 1) == {paths[2]: "/m0"}


@pytest.mark.parametrize("name", ["audit-policy.yaml", "cloud-config.yaml", "pki/ca.pem"])
def test_a_mount_never_covers_a_file_of_our_daemons(name: str) -> None:
    path = f"/etc/kubernetes/{name}"
    text = mounted(path) + patches(f"{{kind: ClusterConfiguration, apiServer: {{extraArgs: {{a: {path}}}}}}}")
    (at,) = shares(text)
    assert at != path and flags(parsed(text), NODE, "apiserver")["a"] == at


def test_flags_reach_our_equivalents_of_kubeadms_keys() -> None:
    patch = "{kind: ClusterConfiguration, apiServer: {extraArgs: {oidc-ca-file: /etc/kubernetes/pki/ca.crt}}}"
    assert flags(parsed(patches(patch)), NODE, "apiserver")["oidc-ca-file"] == "/etc/kubernetes/pki/ca.pem"


def test_a_mounted_key_signs_the_tokens_on_every_control_plane_node() -> None:
    key = "/etc/kubernetes/pki/sa.key"
    text = mounted(key, others=({"role": "control-plane"},))
    assert flags(parsed(text), f"{NODE}2", "apiserver")["service-account-signing-key-file"] == key
    assert shares(text, 1) == {key: "/m0"}


def test_a_volume_is_also_at_its_path_in_the_pod() -> None:
    patch = "{kind: ClusterConfiguration, apiServer: {extraVolumes: [{hostPath: /a, mountPath: /etc/b}]}}"
    assert shares(mounted("/a/c.yaml") + patches(patch)) == {"/a/c.yaml": "/m0", "/etc/b/c.yaml": "/m0"}
    assert shares(mounted("/a") + patches(patch.replace("/etc/b", "/etc/ssl/certs"))) == {"/a": "/m0"}


def test_another_config_path_reaches_containerd() -> None:
    patch = """containerdConfigPatches: ['plugins."io.containerd.grpc.v1.cri".registry.config_path = "/r"']"""
    assert shares(mounted("/r") + patch)["/etc/containerd/certs.d"] == "/m0"


def test_etcd_data_that_outlives_the_cluster_needs_no_key() -> None:
    assert "encryption-provider-config" in flags(parsed(""), NODE, "apiserver")
    assert "encryption-provider-config" not in flags(parsed(mounted("/var/lib/etcd")), NODE, "apiserver")


def test_the_machines_devices_need_no_share() -> None:
    assert not shares("nodes: [{extraMounts: [{hostPath: /dev, containerPath: /dev}]}]")


@pytest.mark.parametrize(
    "path",
    [
        *(
            "/etc/kubernetes",
            "/etc/kubernetes/pki/",
            "/etc/kubernetes/pki/ca.crt",
            "/etc/kubernetes/admin.conf",
        ),
        *(
            "/etc/kubernetes/manifests/kube-apiserver.yaml",
            "/var/lib/kubelet/config.yaml",
            "/etc/default/kubelet",
        ),
        *("/etc/containerd", "/etc/containerd/config.toml", "/etc/systemd/system/kubelet.service.d/a.conf"),
        *("/etc/sysctl.d/a.conf", "/kind/manifests/default-cni.yaml", "/usr/bin/kubelet", "/usr/local/bin"),
        *("/etc", "/var", "/sys/fs/bpf", "/etc/cni/net.d"),
    ],
)
def test_a_path_that_cannot_have_its_meaning_is_refused(path: str) -> None:
    with pytest.raises(Invalid, match=rf"extraMounts\[0\].containerPath: {path.rstrip('/')} is "):
        parsed(mounted(path))


@pytest.mark.parametrize("path", ["/sys/fs/cgroup", "/sys", "/proc/sys"])
def test_a_mount_of_the_kernels_files_is_to_be_removed_and_not_moved(path: str) -> None:
    with pytest.raises(Invalid, match=r"remove the mount$"):
        parsed(mounted(path))


def test_a_schedulers_configuration_finds_kubeadms_kubeconfig(tmp_path: Path) -> None:
    found = parsed(patches("{kind: ClusterConfiguration, scheduler: {extraArgs: {config: /a.yaml}}}"))
    plan = Plan(found, State(found.name, tmp_path))
    layout.generate(tmp_path, found.cluster_names())
    files = plan.files(found.nodes[0], MACHINE)
    assert files["/etc/kubernetes/scheduler.conf"] == files["/etc/kubernetes/scheduler.kubeconfig"]
