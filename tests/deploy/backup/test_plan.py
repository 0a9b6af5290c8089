"""Where the volumes of a backup go, and what is listed as gone."""

from __future__ import annotations

from pathlib import Path

import pytest

from apimachinery.objects import Object
from deploy.backup import plan
from deploy.backup.archive import FORMAT, About
from deploy.inventory import places
from deploy.topology.model import Share
from tests.deploy.backup.objects import volume


def stored(*volumes: Object) -> dict[str, Object]:
    return {plan.STORED_VOLUMES + each["metadata"]["name"]: each for each in volumes}


def test_the_volumes_of_a_missing_host_go_together_to_the_emptiest() -> None:
    hosts = {"pvc-a": "w0", "pvc-b": "w2", "pvc-c": "w2", "pvc-d": "w3"}
    objects = stored(*(volume(*pair) for pair in hosts.items()))
    found = plan.place(objects, {"w0": {"pvc-a"}, "w2": {"pvc-b"}, "w3": {"pvc-d"}}, ["w0", "w1"])
    assert found.hosts == {"w0": "w0", "w1": "w1", "w2": "w1", "w3": "w0"}
    assert found.changed == stored(volume("pvc-b", "w1"), volume("pvc-c", "w1"), volume("pvc-d", "w0"))
    assert found.empty == {"w1": ["pvc-c"]}
    assert found.gone == ["claim default/of-pvc-c: its data; the volume is empty"]


@pytest.mark.parametrize("saved", [set(), {"pvc-a"}], ids=["not in the backup", "in the backup"])
def test_a_volume_in_a_folder_of_the_machine_is_neither_called_empty_nor_restored(saved: set[str]) -> None:
    objects = stored(volume("pvc-a", "w0"), volume("pvc-b", "w1"))
    shares = [Share(Path("/srv/data"), places.PROVISIONED, hosts=("w0",))]
    assert plan.place(objects, {"w0": saved}, ["w0", "w1"], shares=shares).gone == [
        "claim default/of-pvc-a: its data; the volume has what is in the machine's folder /srv/data",
        "claim default/of-pvc-b: its data; the volume is empty",
    ]


def test_volumes_without_a_place_are_listed() -> None:
    assert "has no worker" in plan.place(stored(volume("pvc-a", "w0")), {"w0": {"pvc-a"}}, []).gone[0]
    assert plan.place({}, {"w0": {"pvc-a"}, "w1": {"pvc-b"}, "w2": set()}, ["w0"]).gone == [
        "the volumes of w1: the cluster has no host of this name (pvc-b)"
    ]


def test_data_outside_of_the_default_class_is_listed() -> None:
    elsewhere = volume("pvc-a", "w0")
    elsewhere["spec"]["local"]["path"] = "/mnt/disk"
    objects = stored(elsewhere, {"metadata": {"name": "remote"}, "spec": {"nfs": {}}})
    for namespace in ("default", "kube-system"):
        spec = {
            "volumes": [{"name": "v", "hostPath": {"path": f"/{namespace}"}}, {"emptyDir": {}}],
            "containers": [{"image": "a", "volumeMounts": [{"name": "v"}]}],
        }
        objects[f"{plan.STORED_PODS}{namespace}/p"] = {"metadata": {"namespace": namespace}, "spec": spec}
    assert plan.place(objects, {}, ["w1"]) == plan.Placement({"w1": "w1"})
    about = About(FORMAT, "lab", {}, ["volumes"], pushed=["localhost:5000/a:1"])
    assert list(plan.losses(about, objects, "localhost:5001")) == [
        "claim default/of-pvc-a: its data in /mnt/disk, which does not belong to the default class",
        "what pods wrote to a hostPath: /default",
    ]


def test_pods_still_find_pushed_images_under_the_old_port() -> None:
    images = ("localhost:4000/a:2", "localhost:3000/other:1", "example.org/a:1")
    pod = {"metadata": {}, "spec": {"containers": [{"image": each} for each in images]}}
    about, objects = (
        About(FORMAT, "lab", {}, pushed=["localhost:5000/a:1"]),
        {f"{plan.STORED_PODS}default/p": pod},
    )
    assert plan.former_registries(about, objects, "localhost:5001") == ["localhost:4000", "localhost:5000"]
    assert plan.former_registries(about, {}, "localhost:5000") == []
    assert plan.former_registries(about, objects, "") == []
    assert list(plan.losses(about, objects, "")) == ["pushed images: localhost:5000/a:1"]


def test_volumes_go_only_where_their_pods_fit() -> None:
    stored = {
        f"/registry/persistentvolumes/{name}": volume(name, f"old-{name}") for name in ("pvc-a", "pvc-b")
    }
    placement = plan.place(stored, {}, ["one", "two"], {}, lambda *pair: pair == ("old-pvc-a", "two"))
    assert (placement.hosts["old-pvc-a"], placement.hosts["old-pvc-b"]) == ("two", "old-pvc-b")
    assert list(placement.changed) == ["/registry/persistentvolumes/pvc-a"]


def test_a_renamed_worker_gets_its_own_volumes_whatever_its_load() -> None:
    objects = stored(volume("pvc-a", "old"), volume("pvc-b", "new"))
    objects["/registry/other/pvc-c"] = volume("pvc-c", "old")
    found = plan.place(objects, {"old": {"pvc-a"}, "new": {"pvc-b"}}, ["empty", "new"], {"old": "new"})
    assert (found.changed, found.gone) == (stored(volume("pvc-a", "new")), [])
    assert found.moves == ["The volumes of old are now on new."]


CSI = {"metadata": {"name": "disk"}, "spec": {"csi": {"driver": "disks"}}}
AGENT = {"metadata": {"namespace": "a"}, "spec": {"volumes": [{"hostPath": {"path": "/only-read"}}]}}
OF_THE_DRIVER = "volume disk: its data, unless the driver disks still has it"


@pytest.mark.parametrize(
    ("about", "objects", "lines"),
    [
        (About(FORMAT, "lab", {}, loaded=["a"], pushed=["b"], lacks=["a key"]), stored(CSI), ["a key"]),
        (About(FORMAT, "lab", {}), stored(CSI), []),
        (About(FORMAT, "lab", {}, ["volumes"]), stored(CSI, volume("pvc-a", "w0")), [OF_THE_DRIVER]),
        (
            About(FORMAT, "lab", {}, ["volumes"]),
            stored(CSI) | {f"{plan.STORED_PODS}a/a": AGENT},
            [OF_THE_DRIVER],
        ),
        (About(FORMAT, "lab", {}, ["images"]), {}, []),
        (About(FORMAT, "lab", {}, ["images"], ["a"], ["b"]), {}, ["loaded images: a", "pushed images: b"]),
    ],
)
def test_the_losses_of_a_restore(about: About, objects: dict[str, Object], lines: list[str]) -> None:
    assert list(plan.losses(about, objects, "localhost:5000")) == lines


def test_a_backup_without_images_needs_no_former_registry() -> None:
    about = About(FORMAT, "lab", {}, ["images"], pushed=["localhost:4000/a:1"])
    assert plan.former_registries(about, {}, "localhost:5000") == []
