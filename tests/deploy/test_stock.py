"""New workers get containerd's data from the stock. The end-to-end tests run pods from such data."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from deploy.images import shared, standard, stock
from deploy.images.standard import Archive

DNS = Archive(("example.org/dns:1",), Path("dns.tar"))
DATABASE, LAYER = "metadata/meta.db", "snapshots/1/fs/bin/python3"


@pytest.fixture
def made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A stock for DNS, made with the programs in `tmp_path`."""
    for name in ("containerd", "busybox"):
        (tmp_path / name).write_text("#!/bin/sh\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(standard.installed, "busybox", lambda: tmp_path / "busybox")
    monkeypatch.setattr(shared, "FOLDER", tmp_path / "shared")
    folder = stock.place(DNS)
    for name in (DATABASE, LAYER):
        (folder / name).parent.mkdir(parents=True)
        (folder / name).write_text(name)
    return folder


def test_a_worker_shares_the_layers_and_has_databases_of_its_own(made: Path, tmp_path: Path) -> None:
    data = tmp_path / "worker/var-lib/containerd"
    assert stock.give(DNS, data)
    assert (data / LAYER).samefile(made / LAYER)
    assert (data / DATABASE).read_text() == DATABASE
    (data / DATABASE).write_text("changed")
    assert (made / DATABASE).read_text() == DATABASE
    assert list(data.parent.iterdir()) == [data]


@pytest.mark.parametrize("changed", ["containerd", "busybox", "sources"])
def test_a_stock_of_other_programs_or_sources_is_not_used(made: Path, tmp_path: Path, changed: str) -> None:
    assert stock.find(DNS) == made
    (tmp_path / changed).write_text("#!/bin/sh\n# a later version\n")
    wanted = Archive(("example.org/dns:2",), DNS.path) if changed == "sources" else DNS
    assert not stock.give(wanted, tmp_path / "worker/containerd")
    assert not (tmp_path / "worker").exists()


def test_a_copy_that_fails_leaves_nothing(made: Path, tmp_path: Path) -> None:
    (tmp_path / "cp").write_text('#!/bin/sh\nfor last; do :; done; mkdir "$last"; exit 1\n')
    (tmp_path / "cp").chmod(0o755)
    assert not stock.give(DNS, tmp_path / "worker/containerd")
    assert not list((tmp_path / "worker").iterdir())
