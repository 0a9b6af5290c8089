"""Loaded images are pinned on the workers, and replaced versions are freed once nothing needs them."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from deploy.images import cleanup, retired, stored, usage
from deploy.images.load import Loader
from deploy.plan.state import State
from pki import layout
from tests.deploy import archives
from tests.deploy.bringup.stubhosts import SMALL
from tests.deploy.fakectr import Workers
from tests.support import memoryapi

pytestmark = pytest.mark.medium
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


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(Workers(tmp_path))


def test_a_load_pins_the_new_version_and_frees_only_the_old_one(cluster: Cluster) -> None:
    foreign = {"docker.io/library/web@sha256:pulled": "sha256:pulled", "sha256:id": "sha256:nameless"}
    cluster.add("two", foreign)
    cluster.load("old")
    new = cluster.load("new")
    assert cluster.versions("one") == {new} and cluster.versions("two") == {new, *foreign.values()}
    for name in BOTH:
        assert cluster.workers.pinned(name) == {archives.NAME, f"docker.io/library/web@{new}"}
    assert not (cluster.directory / retired.FILE).exists()


@pytest.mark.parametrize(
    "needs",
    [lambda digest: {digest}, lambda _: {"sha256:id-old"}, lambda _: None],
    ids=["digest", "ID", "unknown"],
)
def test_a_version_stays_pinned_while_it_may_be_needed(
    cluster: Cluster, needs: Callable[[str], set[str] | None]
) -> None:
    old = cluster.load("old")
    cluster.needed = needs(old)
    new = cluster.load("new")
    assert cluster.versions("one") == cluster.versions("two") == {old, new}
    assert f"docker.io/library/web@{old}" in cluster.workers.pinned("one")
    cluster.needed = set()
    cluster.finish_up()
    assert cluster.versions("one") == cluster.versions("two") == {new}
    assert not retired.read(cluster.directory) and not cluster.warnings


def test_a_worker_that_was_down_loses_a_removed_image_at_the_next_up(cluster: Cluster) -> None:
    old = cluster.load("old")
    cluster.load("new", up=["one"])
    assert cluster.loader(["one"]).remove([archives.NAME]) == 0
    assert (cluster.versions("one"), cluster.versions("two")) == (set(), {old})
    cluster.finish_up()
    assert cluster.versions("two") == set() and not any(cluster.directory.iterdir())


def test_a_failed_removal_is_a_warning_and_is_repeated(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    old = cluster.load("old")
    (tmp_path / "one.no-remove").touch()
    new = cluster.load("new")
    assert "warning: cannot remove replaced images from one yet" in capsys.readouterr().out
    assert (cluster.versions("one"), cluster.versions("two")) == ({old, new}, {new})
    (tmp_path / "one.no-remove").unlink()
    (tmp_path / "one.json").write_text(json.dumps({archives.NAME: new, "sha256:id-old": old}))  # half done
    cluster.finish_up()
    assert cluster.versions("one") == {new}


def test_a_worker_that_did_not_get_the_new_version_keeps_the_old_one(
    cluster: Cluster, tmp_path: Path
) -> None:
    old = cluster.load("old")
    before = cluster.workers.images("one")
    (tmp_path / "one.full").touch()
    new = cluster.load("new", code=1)
    assert cluster.workers.images("one") == before and old not in cluster.versions("two")
    (tmp_path / "one.full").unlink()
    cluster.load("new")
    assert cluster.versions("one") == {new}


def test_a_load_fails_if_it_cannot_pin_and_can_be_repeated(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "one.no-label").touch()
    cluster.load("new", code=1)
    assert not cluster.workers.pinned("one") and cluster.workers.pinned("two")
    (tmp_path / "one.no-label").unlink()
    cluster.load("new")
    assert cluster.workers.pinned("one") == cluster.workers.pinned("two")


def test_a_retired_version_that_is_loaded_again_stays(cluster: Cluster) -> None:
    old = cluster.load("old")
    cluster.load("new", up=["one"])
    cluster.load("old")
    assert cluster.versions("one") == cluster.versions("two") == {old}
    assert len(cluster.workers.images("two")) == 3 and not retired.read(cluster.directory)


def test_a_tag_of_the_user_keeps_a_replaced_version(cluster: Cluster) -> None:
    old = cluster.load("old")
    cluster.add("one", {"mine:1": old})
    cluster.load("new")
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
