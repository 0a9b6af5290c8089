"""With `hardway load --nodes`, each node has the version of a tag that was last loaded for it."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from random import Random

import pytest

from deploy.images import cleanup, stored
from deploy.images.catchup import CatchUp
from deploy.images.load import Loader
from deploy.inventory import unusedimages
from deploy.system import polling
from kubelet.embedded.images import ImageStore
from tests.deploy import archives, fakectr

pytestmark = pytest.mark.medium
EMBEDDED = cleanup.Workers((), set, embedded=True)


def load(folder: Path, workers: cleanup.Workers, text: str, only: Sequence[str] = ()) -> str:
    """Load a version of the image, and return its digest."""
    archive = archives.oci(folder / "web.tar", text=text.encode())
    assert Loader(folder / "images", workers, only=only).run([str(archive)], None) == 0
    return stored.archives(folder / "images")[-1].digest


@pytest.mark.parametrize("seed", range(4))
def test_each_node_has_exactly_what_was_loaded_for_it(seed: int, tmp_path: Path) -> None:
    random, names = Random(seed), ("a", "b", "c", "added-later")
    history: dict[str, list[str]] = {name: [] for name in names}
    stores = {name: ImageStore(tmp_path / name, tmp_path / "images", node=name) for name in names}
    for _ in range(10):
        only = random.sample(names[:-1], random.choice((0, 1, 1, 1, 2, 3)))
        digest = load(tmp_path, EMBEDDED, random.choice("xyz"), only)
        for name in only or names:
            history[name].append(digest)
        current = stored.current(tmp_path / "images")
        for name, loaded in history.items():
            needed, tagged = stored.on_node(current, name), stores[name].find(archives.NAME)
            assert [each.digest for each in needed if each.tags] == loaded[-1:]
            assert ([tagged.digest] if tagged else []) == loaded[-1:]
            assert {each.digest for each in needed} == set(loaded)
            assert {each.digest for each in stores[name].present()} == set(loaded)


def catch_up(worker: fakectr.Worker, directory: Path) -> None:
    catch = CatchUp(worker, directory)
    assert any(catch() is None for _ in polling.attempts(60, 0.01))


def test_containerd_gets_only_its_own_images_from_load_and_from_up(tmp_path: Path) -> None:
    fake = fakectr.Workers(tmp_path)
    workers, (one, two) = cleanup.Workers(fake.controls, set), fake.controls
    old = load(tmp_path, workers, "old", ["two"])
    catch_up(one, tmp_path / "images")
    assert fake.images("one") == {} and fake.images("two")[archives.NAME] == old

    load(tmp_path, workers, "old")
    new = load(tmp_path, workers, "new", ["two"])
    before = fake.images("one"), fake.images("two")
    assert [each[archives.NAME] for each in before] == [old, new] and new not in before[0].values()
    for worker in (one, two):  # as if it were a new one
        (tmp_path / f"{worker.host}.json").write_text("{}")
        catch_up(worker, tmp_path / "images")
    assert (fake.images("one"), fake.images("two")) == before


def test_a_tag_is_not_pruned_while_any_of_its_versions_is_in_use(tmp_path: Path) -> None:
    used = load(tmp_path, EMBEDDED, "old", ["a"])
    load(tmp_path, EMBEDDED, "new", ["b"])
    found = list(unusedimages.loaded(tmp_path / "images"))
    assert [len(unusedimages.unused(found, each, tagged=True).chosen) for each in ([used], [])] == [0, 2]
    assert Loader(tmp_path / "images", EMBEDDED).remove([archives.NAME]) == 0
    assert not stored.archives(tmp_path / "images")
