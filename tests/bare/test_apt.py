"""The versions of programs and images on bare hosts. The real apt and dpkg judge the repositories."""

from __future__ import annotations

import base64
import json
import subprocess
from pathlib import Path

import pytest

from componentbase import installed, version
from deploy.bare import apt, aptkey, downloads, images
from deploy.gateway import substitutes
from deploy.images.oci import Entry, Image, write_archive
from deploy.system import packages
from ociimage.layout import digest_of

URL = "/core:/stable:/v1.35/deb/"
# A public key that release 0.9.0 derived.
DERIVED_KEY = b"""\
-----BEGIN PGP PUBLIC KEY BLOCK-----

mQAzBGVT8QAWCSsGAQQB2kcPAQEHQF0DaoWM6J+ERJF2LrieK/vVCkoKDaZY5LJiiyWxF64JtQAU
SGFyZHdheSdzIGJhcmUgaG9zdHOJAHgEExYIACoCGwMFAmVT8QAWIQTqPbIcuMWfvsLjJkaxOhyV
Wc4cYgkQsToclVnOHGIAAImZAQCDUUk0wqIoiF8zO6PgMHIxF8BM5T27FgpKCnnGLpGglQD/WXbP
P7+WCCNA9Sy5UTiT/ija+mujHejWIi1/LY6sGAU=
=vW1v
-----END PGP PUBLIC KEY BLOCK-----
"""


def dearmored(key: bytes) -> bytes:
    """Do what the script `kubeadm/install` does."""
    return base64.b64decode(b"".join(line for line in key.splitlines() if line[:1] not in (b"-", b"=")))


def run(*words: str | Path, folder: Path) -> str:
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def repositories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> apt.Repositories:
    """The user has downloaded three versions of kubeadm, and made none executable."""
    monkeypatch.setattr(packages, "which", lambda name: None)
    monkeypatch.setattr(installed, "cni_folder", lambda: tmp_path / "none")
    folders = [tmp_path / number for number in ("1.33.1", "1.35.4", "1.36.2")]
    for folder in folders:
        folder.mkdir()
        (folder / "kubeadm").write_text(f"#!/bin/sh\necho v{folder.name}\n")
    for given in (downloads.find(folders), None):
        assert downloads.offer(tmp_path / "downloads", given, restrict_oom=False) == ["kubeadm"]
    aptkey.ensure(tmp_path)
    return apt.Repositories(tmp_path / "downloads" / downloads.PACKAGES, tmp_path)


def test_each_kubeadm_has_a_kubelet_if_we_can_emulate_it(repositories: apt.Repositories) -> None:
    assert sorted(file.stem for file in repositories.folder.iterdir()) == [
        *("kubeadm_1.33.1", "kubeadm_1.35.4", "kubeadm_1.36.2"),
        *("kubelet_1.34.0", "kubelet_1.35.0", "kubelet_1.35.4", "kubelet_1.36.0", "kubelet_1.36.2"),
        *(f"kubelet_1.{minor}.0" for minor in version.MINORS if minor > 36),
    ]
    for absent in (URL + "kubeadm_1.36.2.deb", URL + "..", URL.replace("35", "3") + "Release", "/"):
        assert repositories.find(absent) is None


@pytest.mark.medium
@pytest.mark.needs("apt-get")
@pytest.mark.parametrize("suffix", ["asc", "gpg"])
@pytest.mark.parametrize("is_from_earlier_release", [False, True])
def test_apt_trusts_the_repository_and_dpkg_unpacks(
    tmp_path: Path, repositories: apt.Repositories, suffix: str, is_from_earlier_release: bool
) -> None:
    for folder in (
        "mirror",
        "etc/apt/keyrings",
        "var/lib/apt/lists/partial",
        "var/cache/apt/archives/partial",
    ):
        (tmp_path / folder).mkdir(parents=True)
    for name in ("Release", "Release.gpg", "Release.key", "Packages", "kubeadm_1.35.4.deb"):
        found = repositories.find(URL + name)
        assert found
        (tmp_path / "mirror" / name).write_bytes(found.read_bytes() if isinstance(found, Path) else found)
    key = tmp_path / f"etc/apt/keyrings/kubernetes.{suffix}"
    fetched = DERIVED_KEY if is_from_earlier_release else (tmp_path / "mirror/Release.key").read_bytes()
    key.write_bytes(fetched if suffix == "asc" else dearmored(fetched))
    aptkey.migrate_keyrings(tmp_path, tmp_path)
    (tmp_path / "etc/apt/sources.list").write_text(f"deb [signed-by={key}] copy:{tmp_path}/mirror /\n")
    (tmp_path / "apt.conf").write_text(f'Dir "{tmp_path}";\nAPT::Sandbox::User "root";\n')
    apt_get = ("env", f"APT_CONFIG={tmp_path}/apt.conf", "apt-get")
    run(*apt_get, "update", folder=tmp_path)
    run(*apt_get, "download", "kubeadm=1.35.4-*", folder=tmp_path)
    run("dpkg-deb", "--extract", *tmp_path.glob("kubeadm_1.35.4-1.1_*.deb"), "root", folder=tmp_path)
    assert run("root/usr/bin/kubeadm", folder=tmp_path) == "v1.35.4\n"


def test_the_key_lasts_and_is_added_once_and_only_beside_the_derived_one(tmp_path: Path) -> None:
    (folder := tmp_path / "usr/share/keyrings").mkdir(parents=True)
    contents = {"a.asc": DERIVED_KEY, "a.gpg": dearmored(DERIVED_KEY), "other.gpg": b"another key"}
    for name, content in contents.items():
        (folder / name).write_bytes(content)
    for _ in range(2):
        aptkey.ensure(tmp_path)
        aptkey.migrate_keyrings(tmp_path, tmp_path)
    contents["a.asc"] += b"\n" + aptkey.public(tmp_path)
    contents["a.gpg"] += aptkey.public(tmp_path, armored=False)
    assert {file.name: file.read_bytes() for file in folder.iterdir()} == contents
    assert (tmp_path / aptkey.FILE).stat().st_mode & 0o777 == 0o600


@pytest.mark.needs("apt-get")
def test_the_kubelet_package_has_its_service(tmp_path: Path, repositories: apt.Repositories) -> None:
    for name in ("kubelet", "kubeadm"):
        run("dpkg-deb", "--raw-extract", repositories.folder / f"{name}_1.35.4.deb", name, folder=tmp_path)
    units = tmp_path / "kubelet/usr/lib/systemd/system"
    assert "ExecStart=/usr/bin/kubelet" in (units / "kubelet.service").read_text()
    assert "--kubeconfig=" in (units / "kubelet.service.d/10-kubeadm.conf").read_text()
    assert not (tmp_path / "kubeadm/usr/lib").exists()


@pytest.mark.parametrize(
    ("image", "release"),
    [
        ("kube-apiserver:v1.34.12", "v1.34.12"),
        ("kube-proxy:v1.35.0-rc.1", "v1.35.0-rc.1"),
        ("kube-scheduler:v1.37.0", "v1.37.0"),
        ("kube-scheduler:v1.99.0", None),
        ("kube-scheduler:latest", None),
        ("library/busybox:1.36", None),
    ],
)
def test_a_tag_chooses_the_release(image: str, release: str | None) -> None:
    assert images.environment(*image.split(":")).get(version.VARIABLE) == release


def test_the_releases_of_an_image_share_its_layer(tmp_path: Path) -> None:
    image = Image(references=("a/b:c",), entries=[Entry("file", content=b"")], environment={"A": "1"})
    write_archive([image], tmp_path / "image.tar")
    before = substitutes.contents(tmp_path / "image.tar")
    manifest, config, *_ = substitutes.with_environment(before, {"B": "2"})
    assert manifest.changed and config.changed
    described = json.loads(manifest.changed)
    assert described["config"]["digest"] == digest_of(config.changed)
    assert described["layers"][0]["digest"] in {each.digest for each in before}
    assert json.loads(config.changed)["config"]["Env"] == ["A=1", "B=2"]
