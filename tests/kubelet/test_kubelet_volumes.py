"""Volumes: their content, atomic updates, host paths and sub-paths."""

from __future__ import annotations

import base64
import os
from pathlib import Path
from typing import Any

import pytest

from componentbase import linux
from deploy.system import preflight
from kubelet.base import safepaths
from kubelet.linux import atomicwriter
from kubelet.linux.atomicwriter import File
from kubelet.node.machine import inspect
from kubelet.objects.payload import Material, TokenRequest, VolumeError, files, needs
from kubelet.pods.environment import ConfigError, Sources
from kubelet.volumes import host, mounts, ownership
from kubelet.volumes.claims import read_only
from tests.kubelet.builders import container, pod
from tests.kubelet.mounts import in_own_mounts


def visible(target: Path) -> dict[str, bytes]:
    """The files that a container sees: all that are not internal, with links followed."""
    roots = [entry for entry in target.iterdir() if not entry.name.startswith("..")]
    found = [path for root in roots for path in ([root] if root.is_file() else sorted(root.rglob("*")))]
    return {str(path.relative_to(target)): path.read_bytes() for path in found if path.is_file()}


def test_atomic_write_replaces_everything_at_once(tmp_path: Path) -> None:
    assert atomicwriter.write(tmp_path, {"a": File(b"1"), "d/b": File(b"2", 0o400)})
    assert visible(tmp_path) == {"a": b"1", "d/b": b"2"}
    assert (tmp_path / "d/b").stat().st_mode & 0o777 == 0o400
    before = (tmp_path / "..data").readlink()
    assert not atomicwriter.write(tmp_path, {"a": File(b"1"), "d/b": File(b"2", 0o400)})
    assert (tmp_path / "..data").readlink() == before
    assert atomicwriter.write(tmp_path, {"a": File(b"3")})
    assert visible(tmp_path) == {"a": b"3"}
    assert not (tmp_path / before).exists()


@pytest.mark.parametrize("crash_at", ["mkdir", "fchmod", "symlink", "rename"])
def test_a_crash_between_any_two_steps_leaves_the_old_content(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, crash_at: str
) -> None:
    atomicwriter.write(tmp_path, {"a": File(b"old")})

    def crash(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as broken:
        broken.setattr(os, crash_at, crash)
        with pytest.raises(KeyboardInterrupt):
            atomicwriter.write(tmp_path, {"a": File(b"new")})
    assert visible(tmp_path) == {"a": b"old"}
    atomicwriter.write(tmp_path, {"a": File(b"new")})
    assert visible(tmp_path) == {"a": b"new"}
    assert len(list(tmp_path.iterdir())) == 3  # the name, ..data, and one directory of content


def test_a_crash_after_the_switch_is_made_good(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    atomicwriter.write(tmp_path, {"a": File(b"1")})

    def crash(*_: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as broken:
        broken.setattr(atomicwriter, "_link", crash)
        with pytest.raises(KeyboardInterrupt):
            atomicwriter.write(tmp_path, {"b": File(b"2")})
    atomicwriter.write(tmp_path, {"b": File(b"2")})
    assert visible(tmp_path) == {"b": b"2"}


@pytest.mark.parametrize("lead", ["{outside}", "../outside", "..", "..data", "here"])
def test_nothing_outside_is_touched_wherever_a_container_lets_data_lead(tmp_path: Path, lead: str) -> None:
    outside, volume = tmp_path / "outside", tmp_path / "volume"
    outside.mkdir()
    (outside / "kept").write_text("kept")
    atomicwriter.write(volume, {"a": File(b"1")})
    (volume / "here").mkdir()
    (volume / "..data").unlink()
    (volume / "..data").symlink_to(lead.format(outside=outside))
    (volume / "..old").symlink_to(outside)
    for content in (b"1", b"2"):
        atomicwriter.write(volume, {"a": File(content)})
        assert visible(volume) == {"a": content}
    assert [path.name for path in outside.iterdir()] == ["kept"]


def test_files_of_a_volume_are_never_written_through_a_link(tmp_path: Path) -> None:
    outside, volume = tmp_path / "outside", tmp_path / "volume"
    outside.mkdir()
    volume.mkdir()
    (volume / "a").symlink_to(outside)
    atomicwriter.write(volume, {"a/b": File(b"1")})
    assert visible(volume) == {"a/b": b"1"}
    assert list(outside.iterdir()) == []


@pytest.mark.needs("root", "user-namespaces")
def test_a_token_is_written_in_a_cluster_that_has_only_one_user(tmp_path: Path) -> None:
    def write() -> None:
        linux.unshare(linux.CLONE_NEWUSER)
        for name, text in (("uid_map", "0 0 1"), ("setgroups", "deny"), ("gid_map", "0 0 1")):
            Path("/proc/self", name).write_text(text)
        host.make_directory(tmp_path / "volume", 65534)
        atomicwriter.write(tmp_path / "volume", {"token": File(b"1", 0o600, owner=65534)}, group=65534)
        ownership.apply(tmp_path / "volume", ownership.Change(65534, False))

    assert preflight.in_child(write) == ""
    assert visible(tmp_path / "volume") == {"token": b"1"}


@pytest.mark.parametrize("path", ["../x", "/x", "a/../../x", "..data", ""])
def test_paths_that_leave_the_volume_are_refused(tmp_path: Path, path: str) -> None:
    with pytest.raises(ValueError, match="invalid path"):
        atomicwriter.write(tmp_path, {path: File(b"")})


MATERIAL = Material(
    Sources(
        configmaps={
            "cm": {"data": {"k": "v"}, "binaryData": {"b": base64.b64encode(b"\xff").decode()}},
            "no": None,
        },
        secrets={"s": {"data": {"p": base64.b64encode(b"hidden").decode()}}},
    ),
    {TokenRequest("", 3600): "token", TokenRequest("vault", 600): "other"},
)


def test_projected_volume_joins_its_sources() -> None:
    sources: list[dict[str, Any]] = [
        {"serviceAccountToken": {"path": "token", "expirationSeconds": 3600}},
        {"serviceAccountToken": {"path": "vault", "expirationSeconds": 600, "audience": "vault"}},
        {"configMap": {"name": "cm", "items": [{"key": "k", "path": "sub/k", "mode": 0o440}]}},
        {"downwardAPI": {"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]}},
    ]
    volume = {"name": "v", "projected": {"sources": sources, "defaultMode": 0o640}}
    assert needs(volume).tokens == {TokenRequest("", 3600), TokenRequest("vault", 600)}
    assert files(pod(securityContext={"runAsUser": 1000}), volume, MATERIAL) == {
        "token": File(b"token", 0o600),
        "vault": File(b"other", 0o600),
        "sub/k": File(b"v", 0o440),
        "name": File(b"p", 0o640),
    }


def test_plain_configmap_and_secret() -> None:
    made = files(pod(), {"name": "v", "configMap": {"name": "cm"}}, MATERIAL)
    assert made == {"k": File(b"v"), "b": File(b"\xff")}
    made = files(pod(), {"name": "v", "secret": {"secretName": "s", "defaultMode": 0o400}}, MATERIAL)
    assert made == {"p": File(b"hidden", 0o400)}


def test_missing_objects_and_keys_fail_unless_optional() -> None:
    with pytest.raises(VolumeError, match='configmap "no" not found'):
        files(pod(), {"name": "v", "configMap": {"name": "no"}}, MATERIAL)
    assert files(pod(), {"name": "v", "configMap": {"name": "no", "optional": True}}, MATERIAL) == {}
    items = [{"key": "absent", "path": "x"}]
    with pytest.raises(VolumeError, match="references non-existent configmap key: ns/cm: absent"):
        files(pod(), {"name": "v", "configMap": {"name": "cm", "items": items}}, MATERIAL)


def test_host_path_types(tmp_path: Path) -> None:
    assert host.check_host_path({"path": str(tmp_path / "new"), "type": "DirectoryOrCreate"}).is_dir()
    assert host.check_host_path({"path": str(tmp_path / "f"), "type": "FileOrCreate"}).is_file()
    assert host.check_host_path({"path": str(tmp_path / "absent")}) == tmp_path / "absent"
    for kind in ("Directory", "Socket", "BlockDevice"):
        with pytest.raises(VolumeError, match=r"hostPath type check failed: .*, it's a File"):
            host.check_host_path({"path": str(tmp_path / "f"), "type": kind})
    with pytest.raises(VolumeError, match=r"is not a file, unable to determine its type: .* does not exist"):
        host.check_host_path({"path": str(tmp_path / "absent"), "type": "File"})
    with pytest.raises(VolumeError, match="'Nonsense' is not supported"):
        host.check_host_path({"path": "/", "type": "Nonsense"})


def test_a_sub_path_is_bound_to_a_path_of_the_kubelets_own(tmp_path: Path) -> None:
    volume, directory = tmp_path / "v", tmp_path / "bound"
    volume.mkdir(mode=0o700)
    volume.chmod(0o777)

    def work() -> None:
        def bind(root: Path, sub: str, name: str) -> Path:
            return mounts.bind_sub_path(root, sub, directory / name)

        request = {"name": "v", "mountPath": "/d", "subPathExpr": "$(N)/x", "readOnly": True}
        given = mounts.PodVolumes({"v": volume})
        for _ in ("at first", "after a restart"):
            (mount,) = mounts.mounts(container(volumeMounts=[request]), given, {"N": "sub"}, bind)
            assert (mount.host_path, mount.readonly) == (str(directory / "v" / "c" / "0"), True)
        assert (volume / "sub" / "x").stat().st_mode & 0o777 == 0o777
        # Another container exchanges what was checked: the mount means what it meant.
        (volume / "sub" / "x").rename(volume / "sub" / "y")
        (volume / "sub" / "x").symlink_to("/etc")
        (volume / "sub" / "y" / "mine").write_text("mine")
        assert [path.name for path in Path(mount.host_path).iterdir()] == ["mine"]
        host.remove_tree(directory)
        assert (volume / "sub" / "y" / "mine").exists()

    in_own_mounts(work)


def test_a_file_of_a_configmap_is_a_sub_path(tmp_path: Path) -> None:
    atomicwriter.write(tmp_path / "v", {"key": File(b"1")})

    def work() -> None:
        assert mounts.bind_sub_path(tmp_path / "v", "key", tmp_path / "bound" / "0").read_bytes() == b"1"
        assert mounts.bind_sub_path(tmp_path / "v", "..data", tmp_path / "bound" / "0").is_dir()

    in_own_mounts(work)


@pytest.mark.parametrize("sub", ["../v", "/etc", "out", "far", "in/../out/x"])
def test_a_sub_path_that_leads_out_is_refused(tmp_path: Path, sub: str) -> None:
    (tmp_path / "v" / "in").mkdir(parents=True)
    (tmp_path / "v" / "out").symlink_to("..")
    (tmp_path / "v" / "far").symlink_to("/etc")
    with pytest.raises(ConfigError):
        mounts.bind_sub_path(tmp_path / "v", sub, tmp_path / "bound")
    assert not (tmp_path / "x").exists()


def test_what_the_kubelet_writes_is_read_only_to_containers() -> None:
    kinds: dict[str, dict[str, Any]] = {
        "configMap": {"name": "c"},
        "secret": {"secretName": "s"},
        "downwardAPI": {},
        "projected": {"sources": []},
        "emptyDir": {},
        "hostPath": {"path": "/"},
    }
    spec = {"volumes": [{"name": kind, kind: body} for kind, body in kinds.items()]}
    assert read_only(spec) == {"configMap", "secret", "downwardAPI", "projected"}


def test_links_mean_the_containers_tree_when_the_directory_is_its_root(tmp_path: Path) -> None:
    (tmp_path / "root" / "etc").mkdir(parents=True)
    (tmp_path / "root" / "abs").symlink_to("/etc")
    (tmp_path / "root" / "up").symlink_to("../../../etc")
    (tmp_path / "root" / "loop").symlink_to("loop")
    with safepaths.opened(tmp_path / "root") as root:
        for path in ("abs/made", "up/made", "/etc/made", "../etc/made"):
            directory = safepaths.resolve(root, path, as_root=True, make="directory")
            assert Path(safepaths.by_descriptor(directory)).readlink() == tmp_path / "root" / "etc" / "made"
            os.close(directory)
        with pytest.raises(OSError, match="too many symbolic links"):
            safepaths.resolve(root, "loop", as_root=True)
        with pytest.raises(FileNotFoundError):
            safepaths.resolve(root, "absent")


def test_a_volume_is_handed_to_a_group_without_following_links(tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.write_text("")
    outside.chmod(0o600)
    volume = tmp_path / "volume"
    (volume / "in").mkdir(parents=True)
    (volume / "in" / "file").write_text("")
    (volume / "in" / "link").symlink_to(outside)
    group = next((each for each in (4321, *os.getgroups()) if os.getuid() == 0 or each != 4321), os.getgid())
    ownership.apply(volume, ownership.Change(group, only_on_root_mismatch=False))
    if os.getuid() == 0:
        assert (volume / "in" / "file").stat().st_gid == group
        assert (volume / "in").stat().st_mode & 0o7777 == 0o2775
        assert outside.stat().st_mode & 0o777 == 0o600
        assert outside.stat().st_gid != group


def test_other_users_cannot_pass_the_kubelets_directory(tmp_path: Path) -> None:
    for before in (0o755, 0o700, 0o777):
        root = tmp_path / f"{before:o}"
        root.mkdir()
        root.chmod(before)
        inspect(root)
        assert root.stat().st_mode & 0o027 == 0
    inspect(tmp_path / "new")
    assert (tmp_path / "new").stat().st_mode & 0o777 == 0o750


def test_remove_tree_is_idempotent(tmp_path: Path) -> None:
    (tmp_path / "pod" / "volumes").mkdir(parents=True)
    host.remove_tree(tmp_path / "pod")
    host.remove_tree(tmp_path / "pod")
    assert not (tmp_path / "pod").exists()


@pytest.mark.needs("root")
def test_the_link_of_a_token_belongs_to_its_owner(tmp_path: Path) -> None:
    atomicwriter.write(tmp_path, {"token": File(b"secret", 0o600, owner=1000), "ca.crt": File(b"public")})
    assert [(tmp_path / name).lstat().st_uid for name in ("token", "ca.crt")] == [1000, 0]
