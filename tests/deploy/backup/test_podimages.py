"""The pods in a backup name their image by its digest only if its tag would not bring it back."""

from __future__ import annotations

import copy
import subprocess
import tarfile
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from deploy import topology
from deploy.backup import archive, images
from deploy.backup.podimages import PULLED, PodImages
from deploy.images import nodes, stored
from deploy.images.cleanup import Workers
from deploy.images.load import Loader
from deploy.inventory import places, unusedimages
from deploy.plan.state import State
from ociimage import files, pullrecords
from ociimage.layout import read_images
from tests.deploy import archives
from tests.deploy.backup.oldcluster import TOPOLOGY, ShellHost

pytestmark = pytest.mark.medium

OLD, NEW = "sha256:" + "a" * 64, "sha256:" + "b" * 64
WEB = "quay.io/shop/web"


def finish(writer: archive.Writer) -> None:
    for name in (*archive.KEYS, archive.SNAPSHOT):
        writer.add(name, b"")
    writer.add(archive.ABOUT, archive.About(archive.FORMAT, "lab", {}).encoded())
    writer.finish()


class Backup:
    def __init__(self, folder: Path) -> None:
        self.folder, self.state = folder, State("lab", folder / "state")
        self.topology = TOPOLOGY
        self.node = ShellHost("worker-0", folder / "worker-0")
        self.node.install("ctr", f"cat {archives.oci(folder / 'exported', 'quay.io/shop/web:1')}")

    def save(self, image: str, *ids: str, phase: str = "Running", **spec: Any) -> list[tuple[str, str]]:
        """Back up a pod for each image ID, and return the image and the pull policy of each."""
        container = {"name": "main", "image": image, "imagePullPolicy": "Always"}
        pods = {
            str(number): {
                "metadata": {"name": "web", "uid": "u"},
                "spec": {"nodeName": "worker-0", "containers": [copy.copy(container)], **spec},
                "status": {"phase": phase, "containerStatuses": [{"name": "main", "imageID": image_id}]},
            }
            for number, image_id in enumerate(ids)
        }
        with (self.folder / "backup").open("w+b") as file:
            writer = archive.Writer(file)
            saver = PodImages(self.topology, self.state, {"worker-0": self.node}, writer, self.folder)
            pods |= saver.save(pods)
            finish(writer)
        self.lacks, self.pods = saver.lacks, pods
        containers = (pod["spec"]["containers"][0] for pod in pods.values())
        return [(each["image"], each["imagePullPolicy"]) for each in containers]

    @property
    def image_id(self) -> str:
        with files.opened(self.folder / "exported") as opened:
            return read_images(opened)[0].id

    def pull_privately(self, record: bytes | None) -> None:
        self.node.write("/var/lib/kubelet/pods/u/etc-hosts", "")
        if record is not None:
            path = f"/var/lib/kubelet/{pullrecords.DIRECTORY}/{pullrecords.file_of(self.image_id)}"
            self.node.write(path, record.decode())

    def restore(self, onto: topology.Topology) -> list[str]:
        content = archive.read(self.folder / "backup", self.folder / "unpacked")
        return images.bring_back(content, onto, self.state.images, {})

    def restored_records(self) -> dict[str, pullrecords.Record]:
        return pullrecords.read_all(self.state.images / pullrecords.DIRECTORY)

    def saved_names(self) -> list[str]:
        with tarfile.open(self.folder / "backup") as tar:
            for member in (each for each in tar if each.name.startswith("images/")):
                (self.folder / Path(member.name).name).write_bytes(tar.extractfile(member).read())
        return [name for each in stored.current(self.folder) for name in each.references]


@pytest.fixture
def backup(tmp_path: Path) -> Backup:
    return Backup(tmp_path)


def test_only_the_pod_with_a_replaced_loaded_version_is_pinned(backup: Backup) -> None:
    for text in (b"old", b"new"):
        file = archives.oci(backup.folder / "image", "docker.io/library/web:1", text=text)
        Loader(backup.state.images, Workers((), set, embedded=True)).run([str(file)], None)
    old, new = (each.digest for each in stored.current(backup.state.images))
    found = backup.save("web:1", f"docker.io/library/web@{old}", f"docker.io/library/web@{new}")
    assert ([image for image, _ in found], backup.saved_names()) == ([f"web:1@{old}", "web:1"], [])


@pytest.mark.parametrize(("node", "is_pinned"), [("worker-0", True), ("worker-1", False)])
def test_a_pod_is_pinned_only_if_the_tag_has_moved_on_its_node(
    backup: Backup, node: str, is_pinned: bool
) -> None:
    for text, only in ((b"old", ()), (b"new", [node])):
        file = archives.oci(backup.folder / "image", text=text)
        Loader(backup.state.images, Workers((), set, embedded=True), only=only).run([str(file)], None)
    old = stored.current(backup.state.images)[0].digest
    [(image, _)] = backup.save("web:1", f"docker.io/library/web@{old}")
    assert image == (f"web:1@{old}" if is_pinned else "web:1")


@pytest.mark.parametrize(
    ("renamed", "gone"),
    [({"old": "worker-0"}, []), ({}, [f"the image {archives.NAME}: it was loaded only on old"])],
)
def test_a_restored_image_is_only_on_the_successors_of_its_nodes(
    backup: Backup, renamed: dict[str, str], gone: list[str]
) -> None:
    Loader(backup.folder / "loaded", Workers((), set, embedded=True), only=["old"]).run(
        [str(archives.oci(backup.folder / "image"))], None
    )
    with (backup.folder / "backup").open("w+b") as file:
        writer = archive.Writer(file)
        images.add(stored.current(backup.folder / "loaded")[0], writer)
        finish(writer)
    content = archive.read(backup.folder / "backup", backup.folder / "unpacked")
    assert images.bring_back(content, TOPOLOGY, backup.state.images, renamed) == gone
    assert [each.nodes for each in stored.current(backup.state.images)] == [{renamed.get("old", "old")}]


def test_only_the_pod_with_a_replaced_pushed_version_is_pinned(backup: Backup) -> None:
    manifests = unusedimages.storage(backup.state) / images.PARTS[0] / "web/_manifests"
    for link in ("tags/1/current", *(f"revisions/{each.replace(':', '/')}" for each in (OLD, NEW))):
        (manifests / link).mkdir(parents=True)
        (manifests / link / "link").write_text(NEW)
    found = backup.save("localhost:5001/web:1", *(f"localhost:5001/web@{each}" for each in (OLD, NEW)))
    assert found == [(f"localhost:5001/web:1@{OLD}", "Always"), ("localhost:5001/web:1", "Always")]


def test_the_embedded_runtime_reports_a_pulled_image_by_its_id(backup: Backup) -> None:
    backup.topology, backup.node.state_folder = replace(TOPOLOGY, runtime="embedded"), backup.folder / "host"
    backup.node.install("ctr", "exit 1")
    layout = backup.node.state_folder / places.folder_of(PULLED)
    layout.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", layout, "-f", backup.folder / "exported"], check=True)
    (image,) = read_images(files.Folder(layout))
    found = backup.save("quay.io/shop/web:1", image.id, OLD)
    assert found == [(f"quay.io/shop/web:1@{image.digest}", "IfNotPresent"), ("quay.io/shop/web:1", "Always")]
    assert (backup.saved_names(), backup.lacks) == ([f"quay.io/shop/web@{image.digest}"], [])


def test_a_pulled_image_is_saved_once_and_without_its_tag(backup: Backup) -> None:
    found = backup.save("quay.io/shop/web:1", *[f"quay.io/shop/web@{OLD}"] * 2)
    assert found == [(f"quay.io/shop/web:1@{OLD}", "IfNotPresent")] * 2
    assert (backup.saved_names(), backup.lacks) == ([f"quay.io/shop/web@{OLD}"], [])


def test_an_unreadable_image_is_listed_as_missing(backup: Backup) -> None:
    backup.node.install("ctr", "echo 'ctr: not found' >&2; exit 1")
    found = backup.save(f"{WEB}:1", f"{WEB}@{OLD}")
    assert (found, backup.saved_names()) == ([(f"{WEB}:1@{OLD}", "Always")], [])
    assert ["not found" in line and OLD in line for line in backup.lacks] == [True]


@pytest.mark.parametrize(
    ("on_node", "saved"),
    [
        (None, None),
        (pullrecords.encoded({WEB: [pullrecords.ANYONE, "a"]}), None),
        (pullrecords.encoded({"quay.io/other/web": ["a"]}), None),
        (pullrecords.encoded({WEB: ["a"], "quay.io/other/web": [pullrecords.ANYONE]}), {WEB: ["a"]}),
        (b"damaged", {WEB: []}),
    ],
)
def test_the_image_of_a_pod_with_a_secret_is_saved_with_its_proofs(
    backup: Backup, on_node: bytes | None, saved: pullrecords.Record | None
) -> None:
    backup.pull_privately(on_node)
    found = backup.save(f"{WEB}:1", f"{WEB}@{OLD}", imagePullSecrets=[{"name": "a"}])
    assert (found, backup.lacks) == ([(f"{WEB}:1@{OLD}", "IfNotPresent")], [])
    assert backup.restore(TOPOLOGY) == []
    assert [each.references for each in stored.current(backup.state.images)] == [(f"{WEB}@{OLD}",)]
    assert backup.restored_records() == ({backup.image_id: saved} if saved else {})


def test_a_restored_private_image_stays_private_in_the_next_backup(backup: Backup) -> None:
    for secret in ("a", "b"):
        backup.pull_privately(pullrecords.encoded({WEB: [secret]}))
        backup.save(f"{WEB}:1", f"{WEB}@{OLD}", imagePullSecrets=[{"name": secret}])
        backup.restore(TOPOLOGY)
    assert backup.restored_records() == {backup.image_id: {WEB: ["b", "a"]}}


def test_a_private_image_is_not_restored_for_another_kubelet(backup: Backup) -> None:
    backup.pull_privately(pullrecords.encoded({WEB: ["a"]}))
    backup.save(f"{WEB}:1", f"{WEB}@{OLD}", imagePullSecrets=[{"name": "a"}])
    (line,) = backup.restore(topology.parse({"units": {"kubelet": {"exec": "/opt/kubelet"}}}))
    assert (f"{WEB}@{OLD}" in line, stored.current(backup.state.images)) == (True, [])


def test_a_private_image_is_not_saved_if_the_records_are_elsewhere(backup: Backup) -> None:
    found = backup.save(f"{WEB}:1", f"{WEB}@{OLD}", imagePullSecrets=[{"name": "a"}])
    assert (found, backup.saved_names()) == ([(f"{WEB}:1@{OLD}", "Always")], [])
    assert ["which secrets" in line for line in backup.lacks] == [True]


@pytest.mark.parametrize("name", ["quay.io/shop/web:1", "quay.io/shop/loaded:1"])
def test_the_pulled_image_of_a_volume_is_saved(backup: Backup, name: str) -> None:
    listed = f"REF TYPE DIGEST\n{WEB}:1 x {OLD}\n{WEB}@{OLD} x {OLD}\nquay.io/shop/loaded:1 x {NEW}"
    backup.node.install("ctr", f"cat {backup.folder / 'exported'}")
    with patch.object(nodes, "run_ctr", return_value=listed):
        backup.save("web", "", volumes=[{"image": {"reference": name, "pullPolicy": "Always"}}])
    is_pulled = name.startswith(WEB)
    pinned = {"reference": f"{name}@{OLD}", "pullPolicy": "IfNotPresent"}
    source = backup.pods["0"]["spec"]["volumes"][0]["image"]
    assert source == (pinned if is_pulled else {"reference": name, "pullPolicy": "Always"})
    assert backup.saved_names() == ([f"{WEB}@{OLD}"] if is_pulled else [])


@pytest.mark.parametrize(
    ("image", "image_id", "phase"),
    [
        ("hardway.internal/toolbox", f"hardway.internal/toolbox@{OLD}", "Running"),
        ("nginx", f"hardway.internal/substitutes/nginx:1.22@{OLD}", "Running"),
        ("quay.io/shop/web:1", f"quay.io/shop/web@{OLD}", "Succeeded"),
        ("quay.io/shop/web:1", "", "Pending"),
    ],
)
def test_other_pods_stay_as_they_are(backup: Backup, image: str, image_id: str, phase: str) -> None:
    assert (backup.save(image, image_id, phase=phase), backup.saved_names()) == ([(image, "Always")], [])
