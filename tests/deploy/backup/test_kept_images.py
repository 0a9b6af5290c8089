"""`restore --replace` deletes no image of the cluster that it replaces, whether it was loaded or pushed."""

import contextlib
from collections.abc import Callable
from pathlib import Path

import pytest

from deploy.backup import images, restore
from deploy.gateway import garbage
from deploy.inventory.unusedimages import storage
from deploy.plan.state import State
from tests.deploy.backup.oldcluster import TOPOLOGY, Old

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]
FIRST, SECOND = "sha256:" + "a" * 64, "sha256:" + "b" * 64


def push(state: State, repository: str, digest: str, tag: str = "") -> None:
    """Write what the registry stores for an image. Like the registry, rewrite a tag's file in place."""
    manifests = storage(state) / garbage.ROOT / "repositories" / repository / "_manifests"
    files = {
        garbage.data(storage(state), digest): "{}",
        manifests / "revisions" / digest.replace(":", "/") / "link": digest,
    }
    for path, text in (files | ({manifests / "tags" / tag / "current/link": digest} if tag else {})).items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def contents(state: State) -> dict[str, tuple[dict[str, str], set[str]]]:
    """The tags and the manifests of each repository, if their blobs are there."""
    found = garbage.scan(storage(state))
    return {
        each.path.name: (dict(each.tags), each.stored & found.blobs.keys()) for each in found.repositories
    }


@pytest.fixture
def state(old: Old, tmp_path: Path) -> State:
    made = State("lab", tmp_path / "state")
    restore.into_local_cluster(old.file, TOPOLOGY, made)
    return made


def replace_with(file: Path, state: State, before_the_stop: Callable[[], None] = lambda: None) -> str:
    def stop() -> contextlib.nullcontext[None]:
        return contextlib.nullcontext(before_the_stop())

    return "\n".join(restore.into_local_cluster(file, TOPOLOGY, state, stop_old=stop))


@pytest.mark.parametrize("tag", ["1", ""])
def test_a_backup_without_images_loses_none(old: Old, state: State, tmp_path: Path, tag: str) -> None:
    push(state, "app", FIRST, tag)
    before = contents(state), images.loaded(state), images.pushed(TOPOLOGY, state)
    said = replace_with(old.save(tmp_path / "small.tar", ["images"]), state)
    assert (contents(state), images.loaded(state), images.pushed(TOPOLOGY, state)) == before
    assert "images:" not in said


def test_an_image_that_is_pushed_during_the_restore_stays(old: Old, state: State) -> None:
    replace_with(old.file, state, lambda: push(state, "late", FIRST, "1"))
    assert contents(state)["late"] == ({"1": FIRST}, {FIRST})


def test_a_tag_returns_to_the_backup_and_its_newer_version_stays(tmp_path: Path) -> None:
    old, new = State("lab", tmp_path / "old"), State("lab", tmp_path / "new")
    push(new, "app", FIRST, "1")
    for tag in ("1", "2"):
        push(old, "app", SECOND, tag)
    images.keep_pushed(old, new)
    assert contents(new) == {"app": ({"1": FIRST, "2": SECOND}, {FIRST, SECOND})}
    push(new, "app", FIRST, "2")
    assert contents(old) == {"app": ({"1": SECOND, "2": SECOND}, {SECOND})}, "the restore can be undone"


def test_a_symlink_in_the_backup_is_not_followed(tmp_path: Path) -> None:
    old, new, outside = State("lab", tmp_path / "old"), State("lab", tmp_path / "new"), tmp_path / "outside"
    push(old, "app", FIRST, "1")
    outside.mkdir()
    storage(new).mkdir(parents=True)
    (storage(new) / "docker").symlink_to(outside)
    images.keep_pushed(old, new)
    assert not any(outside.iterdir())
