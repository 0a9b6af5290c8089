"""Archives are built once for an installation, and copied into each new cluster."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from deploy.images import oci, python, selftest, shared, standard
from deploy.images.oci import Entry, Image
from deploy.images.standard import Archive


def names(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir())


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder of an installation that has no archives yet."""
    found = tmp_path / "installation"
    monkeypatch.setattr(shared, "FOLDER", found)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    return found


def test_a_new_cluster_copies_the_archive_that_an_earlier_one_built(
    tmp_path: Path, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    built = []

    def image(references: tuple[str, ...], *_: object, **__: object) -> Image:
        built.extend(references)
        return Image(references=references, entries=[Entry("a", content=b"1")])

    monkeypatch.setattr(python, "daemon_image", image)
    monkeypatch.setattr(selftest, "write_tested", oci.write_archive)  # this image has no program to run
    archives = [Archive(("dns:1",), tmp_path / state / "clusterdns-1.tar") for state in ("one", "two")]
    for archive in archives:
        archive.path.parent.mkdir()
        standard.build_dns(archive, tmp_path)
    assert built == ["dns:1"]
    assert archives[0].path.read_bytes() == archives[1].path.read_bytes()
    assert [names(archive.path.parent) for archive in archives] == [["clusterdns-1.tar"]] * 2
    # A host can write to the file of its cluster, and must not change those of others.
    assert len({path.stat().st_ino for path in (*folder.iterdir(), *(a.path for a in archives))}) == 3


def test_only_the_newest_archive_of_each_kind_is_kept(tmp_path: Path, folder: Path) -> None:
    for name in ("clusterdns-1.tar", "daemons-1.tar", "clusterdns-2.tar"):
        (tmp_path / name).write_text(name)
        shared.keep(tmp_path / name)
    assert names(folder) == ["clusterdns-2.tar", "daemons-1.tar"]


def test_an_installation_that_cannot_be_changed_keeps_nothing(tmp_path: Path, folder: Path) -> None:
    archive = tmp_path / "clusterdns-1.tar"
    archive.write_text("x")
    folder.write_text("a file in place of the folder")
    shared.keep(archive)
    assert not shared.fetch(tmp_path / "clusterdns-2.tar")
    assert names(tmp_path) == ["clusterdns-1.tar", "installation"]


def test_the_systems_own_python_gets_no_files(
    tmp_path: Path, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive = tmp_path / "clusterdns-1.tar"
    archive.write_text("x")
    monkeypatch.setattr(sys, "prefix", sys.base_prefix)
    shared.keep(archive)
    assert not folder.exists()
