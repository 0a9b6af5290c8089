"""Loaded images are pinned on the workers, and every version stays until the user deletes it."""

from __future__ import annotations

import base64
import contextlib
import gzip
import json
import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from deploy.images import cleanup, retired, stored, usage
from deploy.images.catchup import CatchUp
from deploy.images.load import Loader
from deploy.inventory import pruning, unusedimages
from deploy.plan.state import State
from pki import layout
from tests.deploy import archives
from tests.deploy.bringup.stubhosts import SMALL
from tests.deploy.fakectr import Workers
from tests.support import memoryapi
from tests.support.polling import poll

pytestmark = pytest.mark.slow
BOTH = ("one", "two")


@dataclass
class Cluster:
    """Two workers. `needed` is what the API would report, or None if it does not respond."""

    workers: Workers
    needed: set[str] | None = field(default_factory=set)
    warnings: list[str] = field(default_factory=list)

    @property
    def directory(self) -> Path:
        return self.workers.folder / "images"

    def _ask(self) -> set[str]:
        if self.needed is None:
            raise usage.Unknown("no API")
        return self.needed

    def reach(self, up: Sequence[str] = BOTH) -> cleanup.Workers:
        reached = [control for control in self.workers.controls if control.host in up]
        return cleanup.Workers(reached, self._ask, are_all=len(up) == 2)

    def loader(self, up: Sequence[str] = BOTH) -> Loader:
        return Loader(self.directory, self.reach(up), timeout=0)

    def load(self, text: str, up: Sequence[str] = BOTH, code: int = 0) -> str:
        """Load a version, and return its digest. containerd also lists it by its ID."""
        archive = archives.oci(self.workers.folder / "web.tar", text=text.encode())
        assert self.loader(up).run([str(archive)], None) == code
        digest = stored.current(self.directory)[-1].digest
        for name in BOTH:
            if digest in self.versions(name):
                self.add(name, {f"sha256:id-{text}": digest})
        return digest

    def add(self, worker: str, images: dict[str, str]) -> None:
        (self.workers.folder / f"{worker}.json").write_text(json.dumps(self.workers.images(worker) | images))

    def versions(self, worker: str) -> set[str]:
        return set(self.workers.images(worker).values())

    def finish_up(self) -> None:
        cleanup.free_loaded_after_up(self.directory, self.reach(), self.warnings.append)

    def stored_bytes(self) -> int:
        return unusedimages.size(filter(Path.is_file, self.directory.rglob("*")))

    def unused(self, *mentioned: str, tagged: bool = False) -> unusedimages.Selection:
        return unusedimages.unused(list(unusedimages.loaded(self.directory)), mentioned, tagged=tagged)

    def prune(self, *mentioned: str, tagged: bool = False, up: Sequence[str] = BOTH) -> int:
        return pruning.delete(self.unused(*mentioned, tagged=tagged), self.directory, self.reach(up), print)


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(Workers(tmp_path))


def pin(digest: str) -> str:
    return f"docker.io/library/web@{digest}"


def test_a_replaced_version_stays_pinned_under_its_digest(cluster: Cluster) -> None:
    old, new = cluster.load("old"), cluster.load("new")
    cluster.finish_up()
    assert [each.names for each in stored.current(cluster.directory)] == [
        (pin(old),),
        (archives.NAME, pin(new)),
    ]
    for name in BOTH:
        assert cluster.workers.pinned(name) == {archives.NAME, pin(old), pin(new)}
        assert cluster.workers.images(name)[archives.NAME] == new
    assert not (cluster.directory / retired.FILE).exists()


def test_a_new_worker_gets_replaced_versions_but_never_their_tag(cluster: Cluster, tmp_path: Path) -> None:
    old, new = cluster.load("old"), cluster.load("new")
    (tmp_path / "one.json").write_text("{}")
    catch, tagged = CatchUp(cluster.workers.controls[0], cluster.directory), set()
    while catch() is not None:
        with contextlib.suppress(ValueError):  # the import is writing the file
            tagged.add(cluster.workers.images("one").get(archives.NAME))
    assert cluster.workers.images("one") == {pin(old): old, pin(new): new, archives.NAME: new}
    assert old not in tagged


def test_pruning_frees_only_the_unused_versions_without_a_tag(cluster: Cluster) -> None:
    foreign = {"docker.io/library/web@sha256:pulled": "sha256:pulled", "sha256:id": "sha256:nameless"}
    cluster.add("two", foreign)
    _, pinned, running, new = map(cluster.load, ("old", "pinned", "running", "new"))
    [image_id] = stored.identities(stored.current(cluster.directory)[2]) - {running}
    left = cluster.stored_bytes() - cluster.unused(pinned, image_id).size()
    assert cluster.prune(pinned, image_id) == 0
    assert cluster.versions("one") == {pinned, running, new}
    assert cluster.versions("two") == {pinned, running, new, *foreign.values()}
    assert cluster.stored_bytes() == left
    assert cluster.prune(archives.NAME, tagged=True) == 0 and cluster.versions("one") == {new}
    assert cluster.prune(tagged=True) == 0 and not cluster.versions("one")
    assert not any(cluster.directory.iterdir())


def test_removing_a_tag_keeps_its_earlier_versions(cluster: Cluster) -> None:
    old = cluster.load("old")
    cluster.load("new", up=["one"])
    assert cluster.loader(["one"]).remove([archives.NAME]) == 0
    cluster.finish_up()
    for name in BOTH:  # the worker that was down had the tag on the old version
        assert cluster.workers.images(name) == {pin(old): old, "sha256:id-old": old}
    assert cluster.loader(["one"]).remove([f"web:1@{old}"]) == 0
    assert (cluster.versions("one"), cluster.versions("two")) == (set(), {old})
    cluster.finish_up()
    assert cluster.versions("two") == set() and not any(cluster.directory.iterdir())


def test_a_version_that_release_0_9_retired_stays_until_it_is_pruned(cluster: Cluster) -> None:
    old, new = f"sha256:{'0' * 64}", cluster.load("new")
    (cluster.directory / "retired-v1.json").write_text(json.dumps([[archives.NAME, old], [pin(old), old]]))
    for name in BOTH:
        cluster.add(name, {pin(old): old, "sha256:id-old": old})
    cluster.finish_up()
    assert cluster.prune(old) == 0 and cluster.versions("one") == cluster.versions("two") == {old, new}
    assert [each.names for each in cluster.unused().chosen] == [(pin(old),)]
    assert cluster.prune() == 0 and cluster.versions("one") == cluster.versions("two") == {new}
    assert not retired.read(cluster.directory) and not cluster.warnings


def test_a_replaced_archive_that_still_has_its_tag_is_kept(cluster: Cluster) -> None:
    """Release 0.9.0 left such archives for the embedded runtime, and so does a load that is killed."""
    cluster.directory.mkdir()
    for age, text in enumerate((b"old", b"new")):
        os.utime(archives.oci(cluster.directory / f"loaded-{age}.tar", text=text), (age + 1, age + 1))
    old, new = (each.digest for each in stored.archives(cluster.directory))
    cluster.finish_up()
    assert [each.references for each in stored.archives(cluster.directory)] == [(pin(old),), (archives.NAME,)]
    assert [each.digest for each in stored.current(cluster.directory)] == [old, new]


def test_a_worker_that_did_not_get_the_new_version_keeps_the_old_one(
    cluster: Cluster, tmp_path: Path
) -> None:
    cluster.load("old")
    before = cluster.workers.images("one")
    (tmp_path / "one.full").touch()
    new = cluster.load("new", code=1)
    assert cluster.workers.images("one") == before
    (tmp_path / "one.full").unlink()
    cluster.load("new")
    assert cluster.workers.images("one")[archives.NAME] == new


def test_a_load_fails_if_it_cannot_pin_and_can_be_repeated(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "one.no-label").touch()
    cluster.load("new", code=1)
    assert not cluster.workers.pinned("one") and cluster.workers.pinned("two")
    (tmp_path / "one.no-label").unlink()
    cluster.load("new")
    assert cluster.workers.pinned("one") == cluster.workers.pinned("two")


def test_a_replaced_version_that_is_loaded_again_is_stored_once(cluster: Cluster) -> None:
    old, new, _ = map(cluster.load, ("old", "new", "old"))
    assert [each.names for each in stored.archives(cluster.directory)] == [
        (pin(new),),
        (archives.NAME, pin(old)),
    ]
    assert cluster.prune() == 0 and cluster.versions("one") == cluster.versions("two") == {old}


def test_a_tag_of_the_user_keeps_a_pruned_version(cluster: Cluster) -> None:
    old = cluster.load("old")
    cluster.add("one", {"mine:1": old})
    cluster.load("new")
    assert cluster.prune() == 0
    assert {name for name, digest in cluster.workers.images("one").items() if digest == old} == {
        "mine:1",
        "sha256:id-old",
    }


def test_up_frees_the_builds_of_earlier_versions_that_no_pod_runs(cluster: Cluster) -> None:
    current, used, old = (f"hardway.internal/clusterdns:{digit * 12}" for digit in "012")
    kept = {current: "a", "hardway.internal/clusterdns:latest": "a", used: "b", "nginx:1": "c"}
    legacy = f"docker.io/hardway/clusterdns:{'3' * 12}"
    cluster.add("one", {**kept, old: "d", "sha256:d": "d", legacy: "e"})
    cluster.needed = None
    cleanup.free_builds(cluster.reach(), cluster.warnings.append)
    assert len(cluster.workers.images("one")) == 7 and len(cluster.warnings) == 1
    cluster.needed = {used}
    cleanup.free_builds(cluster.reach(), cluster.warnings.append)
    assert cluster.workers.images("one") == kept


def test_the_api_tells_which_versions_are_needed(tmp_path: Path) -> None:
    running, finished, planned, revision = (f"sha256:{digit * 64}" for digit in "0123")
    build, old_build = (f"hardway.internal/clusterdns:{digit * 12}" for digit in "ab")
    kubeconfig = State("lab", tmp_path).kubeconfig

    def spec(*images: str) -> dict[str, object]:
        return {"containers": [{"name": f"c{at}", "image": image} for at, image in enumerate(images)]}

    with pytest.raises(usage.Unknown):
        usage.needed(kubeconfig)
    layout.generate(tmp_path, SMALL.cluster_names())
    with memoryapi.serving() as server:
        server.create("/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
        pods = "/api/v1/namespaces/default/pods"
        for phase, digest in {"Running": running, "Succeeded": finished}.items():
            server.create(pods, {"metadata": {"name": phase.lower()}, "spec": spec("web:1", build)})
            status = {"phase": phase, "containerStatuses": [{"name": "c0", "imageID": f"web@{digest}"}]}
            server.call("PATCH", f"{pods}/{phase.lower()}/status", {"status": status})
        for plural, images in {
            "deployments": [f"web@{planned}"],
            "replicasets": [f"web@{revision}", old_build],
        }.items():
            template = {"metadata": {"labels": {"a": "b"}}, "spec": spec(*images)}
            scaled_down = {"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": template}
            server.create(
                f"/apis/apps/v1/namespaces/default/{plural}", {"metadata": {"name": "a"}, "spec": scaled_down}
            )
        assert usage.needed(kubeconfig) == {running, planned, revision, build}
        server.fail("GET /apis/batch/v1/jobs", 503)
        with pytest.raises(usage.Unknown):
            usage.needed(kubeconfig)


def test_helm_and_custom_resources_keep_their_images(tmp_path: Path) -> None:
    in_secret, in_configmap = (f"sha256:{digit * 64}" for digit in "01")
    layout.generate(tmp_path, SMALL.cluster_names())

    def release(manifest: str) -> bytes:
        return base64.b64encode(gzip.compress(json.dumps({"manifest": manifest}).encode()))

    def of_helm(name: str, data: bytes) -> dict[str, object]:
        return {"metadata": {"name": name, "labels": {"owner": "helm"}}, "data": {"release": data.decode()}}

    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    definition = {
        "group": "example.org",
        "scope": "Cluster",
        "names": {"plural": "shops", "kind": "Shop"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    with memoryapi.serving() as server:
        here = "/api/v1/namespaces/default"
        manifest = f"image: web@{in_secret}\nimage: old:1\nname: a"
        server.create(f"{here}/secrets", of_helm("a", base64.b64encode(release(manifest))))
        server.create(f"{here}/secrets", of_helm("damaged", base64.b64encode(b"damaged")))
        server.create(f"{here}/configmaps", of_helm("a", release(f"image: web@{in_configmap}")))
        server.create(f"{here}/configmaps", {"metadata": {"name": "b"}, "data": {"images": "a\nlisted:1"}})
        server.create(usage.DEFINITIONS, {"metadata": {"name": "shops.example.org"}, "spec": definition})
        poll(lambda: server.find("/apis/example.org/v1/shops"), what="the new resource")
        shop = {"apiVersion": "example.org/v1", "kind": "Shop", "metadata": {"name": "a"}}
        server.create("/apis/example.org/v1/shops", {**shop, "spec": {"image": "localhost:5000/shop"}})
        assert usage.mentioned(State("lab", tmp_path).kubeconfig) >= {
            *(in_secret, in_configmap, "localhost:5000/shop:latest"),
            *("docker.io/library/old:1", "docker.io/library/listed:1"),
        }
