"""A command replaces its own earlier output, but no other file at the path that the user gives it."""

from __future__ import annotations

import gzip
import io
import json
import os
import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from apimachinery.userfiles.outputs import ForeignFile, Output, starts_like
from deploy.backup import archive
from deploy.machines.package import Package
from deploy.topology import Host
from hardway.application.output import junit, sarif
from hardway.chaos.checks.etcd.history import History, to_json
from hardway.chaos.reports import files, report
from hardway.cli import machines
from hardway.testing import commands
from hardway.testing.controlplane.files import CLUSTER_NAME
from hardway.testing.exploring import command as explore
from hardway.testing.exploring import reports
from pki import kubeconfig

NOTE = Output("a note", starts_like(b"note"))


def tar_of(*names: str) -> bytes:
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as tar:
        for name in names:
            tar.addfile(tarfile.TarInfo(name))
    return content.getvalue()


def backup() -> bytes:
    return tar_of(*archive.KEYS, archive.SNAPSHOT, archive.ABOUT)


def bundle() -> bytes:
    content = io.BytesIO()
    host = Host("worker-0", "worker", "10.0.0.1")
    package = Package(host=host, units=(), files={"/etc/a": (b"", 0o600)}, images={}, environment=None)
    package.write(content, f"{'long-' * 30}worker-0/")
    return content.getvalue()


def config_for(*clusters: str) -> bytes:
    documents = [kubeconfig.build(name, "https://127.0.0.1:1", b"ca", b"cert", b"key") for name in clusters]
    return kubeconfig.dump(documents[0] | {"clusters": [each["clusters"][0] for each in documents]})


OWN: dict[Output, Callable[[], bytes]] = {
    archive.BACKUP: backup,
    machines.BUNDLE: bundle,
    files.REPORT: lambda: report.page("lab", []).encode(),
    files.JUNIT: lambda: junit.document([], None).encode(),
    files.SARIF: lambda: sarif.document([], None).encode(),
    files.HISTORY: lambda: json.dumps(to_json(History())).encode(),
    files.LOG: lambda: b"  set-up  controller-0/etcdlite I0101 started\n",
    explore.JUNIT: lambda: reports.junit("a.yaml", "it did not finish", str),
    commands.READY_FILE: lambda: config_for(CLUSTER_NAME),
}
FOREIGN = (
    b"my only copy\n",
    b"\xff\xfe\x00" * 400,
    b"apiVersion: v1\nkind: ConfigMap\n",
    b"<!doctype html><html><head><title>Home</title>",
    b'<?xml version="1.0"?><testsuites><testsuite name="pytest"><testcase classname="a" name="b"/>',
    b'{"runs": [{"tool": {"driver": {"name": "a linter"}}}]}',
    tar_of("about.json", "site/manifest.json"),
    gzip.compress(backup())[:40],
    config_for("work"),
    config_for(CLUSTER_NAME, "work"),
)


@pytest.mark.parametrize("kind", OWN, ids=lambda kind: kind.title)
def test_each_kind_replaces_only_itself(tmp_path: Path, kind: Output) -> None:
    path = tmp_path / "out"
    for content in (b"", OWN[kind]()):
        path.write_bytes(content)
        kind.write(path, b"new")
        assert path.read_bytes() == b"new"
    for content in (*FOREIGN, *(make() for other, make in OWN.items() if other is not kind)):
        path.write_bytes(content)
        with pytest.raises(ForeignFile, match="already exists and is not"):
            kind.write(path, b"new")
        with pytest.raises(ForeignFile), kind.replacing(path):
            pass
        assert path.read_bytes() == content
    assert list(tmp_path.iterdir()) == [path]


def test_a_link_stays_and_its_target_decides(tmp_path: Path) -> None:
    link, target = tmp_path / "latest", tmp_path / "target"
    link.symlink_to(target)
    with pytest.raises(ForeignFile, match="is a link to a file that does not exist"):
        NOTE.write(link, b"note 1")
    target.write_bytes(b"note 1")
    with NOTE.replacing(link) as file:
        file.write(b"note 2")
    assert link.is_symlink() and target.read_bytes() == b"note 2"
    target.write_bytes(b"mine")
    with pytest.raises(ForeignFile):
        NOTE.check(link)


def test_a_file_that_appears_during_the_work_stays(tmp_path: Path) -> None:
    with pytest.raises(ForeignFile), NOTE.replacing(tmp_path / "out"):
        (tmp_path / "out").write_bytes(b"mine")
    assert [each.read_bytes() for each in tmp_path.iterdir()] == [b"mine"]


def test_a_pipe_gets_a_report_but_is_never_replaced(tmp_path: Path) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")
    with os.fdopen(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        NOTE.write(pipe, b"note")
        assert reader.read() == b"note"
    with pytest.raises(ForeignFile, match="is not a regular file"), NOTE.replacing(pipe):
        pass


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "mine"),
    [
        ("chaos run power-loss --simulate --report mine", "mine"),
        ("chaos run power-loss --simulate --report r.html", "r.power-loss.log"),
        ("chaos search --report mine", "mine"),
        ("chaos search --report r.html", "r.generated.log"),
        *(
            (f"chaos run --simulate -f app.yaml --{each} mine", "mine")
            for each in ("report", "junit", "sarif")
        ),
        ("api --ready-file mine -- true", "mine"),
        ("explore scenario.yaml --junit mine -- true", "mine"),
    ],
)
def test_a_command_refuses_before_it_starts_its_work(tmp_path: Path, line: str, mine: str) -> None:
    (tmp_path / "app.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: app}}")
    (tmp_path / mine).write_text("my only copy")
    command = [sys.executable, "-m", "hardway", *line.split()]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode != 0 and f"{mine} already exists and is not" in done.stderr
    assert (tmp_path / mine).read_text() == "my only copy"
    assert {each.name for each in tmp_path.iterdir()} == {"app.yaml", mine}
