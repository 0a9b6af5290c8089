"""Snapshots go both ways between etcdlite and the real etcd, through each tool that restores them."""

from __future__ import annotations

import contextlib
import random
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdlite.consensus.errors import ConfigurationError
from etcdlite.etcdutl.app import main as our_etcdutl
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.snapshot import datadir
from tests.etcdlite.server.members import member, running
from tests.etcdlite.snapshot.files import content_of, run, write_snapshot
from tests.etcdlite.snapshot.history import EVERYTHING, PASSWORD, Session
from tests.support.needs import version_of
from tests.support.ports import free_port

pytestmark = pytest.mark.needs("etcdctl", "etcd")
OLD = [pytest.mark.slow]
NEW = [pytest.mark.slow, pytest.mark.needs("etcd>=3.5")]
FIGURE = re.compile(r"\b[0-9a-f][0-9a-f.]*\b")


@contextlib.contextmanager
def visit(kind: str, folder: Path) -> Iterator[Session]:
    """Run a member on `folder/m0`. At the end, the real etcdctl saves `folder/snapshot`."""
    folder.mkdir(exist_ok=True)
    with running(kind, folder) as process, contextlib.closing(Session(process.client_url)) as session:
        yield session
        user = [f"--user=root:{PASSWORD}", "--dial-timeout=60s"] if session.metadata else []
        run("etcdctl", f"--endpoints={process.client_url}", *user, "snapshot", "save", folder / "snapshot")


def restore(tool: str, source: Path, target: Path, *flags: str) -> None:
    run(tool, "snapshot", "restore", source / "snapshot", "--data-dir", target / "m0", *flags)


@pytest.mark.parametrize(
    ("seed", "there", "back"),
    [
        pytest.param(1, "etcdctl", "etcdctl", marks=OLD),
        pytest.param(2, "our etcdutl", "hardway", marks=OLD),
        pytest.param(3, "etcdutl", "etcdutl", marks=NEW),
        pytest.param(4, "our etcdutl", "our etcdutl", marks=NEW),
    ],
)
def test_a_history_reads_the_same_at_every_revision(seed: int, there: str, back: str, tmp_path: Path) -> None:
    chance = random.Random(seed)
    with visit("etcdlite", tmp_path / "a") as ours:
        ours.write(chance, 200)
        ours.compact(30)
        ours.add_user("root")
        ours.add_user("long" * 150)
        written = ours.read()
    assert {name.split()[0] for name in written} >= {"revision", "lease", "user", "role"}
    assert "revision 29" not in written and "revision 30" in written
    restore(there, tmp_path / "a", tmp_path / "b")
    with visit("etcd", tmp_path / "b") as real:
        assert real.read() == written
        real.write(chance, 60)
        real.compact(90)
        real.add_user("later")
        written = real.read()
    restore(back, tmp_path / "b", tmp_path / "c")
    for _ in ("conversion", "restart"):
        with visit("etcdlite", tmp_path / "c") as ours:
            assert ours.read() == written


@pytest.mark.parametrize("tool", [pytest.param("etcdutl", marks=NEW), pytest.param("our etcdutl", marks=OLD)])
def test_a_revision_without_a_change_does_not_go_back(tool: str, tmp_path: Path) -> None:
    write_snapshot(tmp_path / "snapshot")
    restore(tool, tmp_path, tmp_path / "a", "--bump-revision=100", "--mark-compacted")
    with visit("etcdlite", tmp_path / "a") as ours:
        bumped = ours.read()
    assert [name for name in bumped if name.startswith("revision")] == ["revision 104"]
    restore(tool, tmp_path / "a", tmp_path / "b")
    with visit("etcd", tmp_path / "b") as real:
        assert real.read() == bumped
        assert real.call("KV.DeleteRange", rpc.DeleteRangeRequest(**EVERYTHING)).deleted == 3
        real.compact(105)
    restore(tool, tmp_path / "b", tmp_path / "c")
    with visit("etcdlite", tmp_path / "c") as ours:
        assert ours.revision() == 105


@pytest.mark.slow
def test_the_real_etcd_empties_a_deep_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdlite.bbolt.writer.CHILDREN", 3)
    write_snapshot(tmp_path / "snapshot", keys=244, value_bytes=9000)
    restore("etcdctl", tmp_path, tmp_path / "a")
    with visit("etcd", tmp_path / "a") as real:
        assert real.call("KV.DeleteRange", rpc.DeleteRangeRequest(**EVERYTHING)).deleted == 244
        real.compact(real.revision())
    run("etcdctl", "snapshot", "status", tmp_path / "a/snapshot")  # it runs bbolt's own check of all pages


@pytest.mark.parametrize("tool", ["etcdctl", pytest.param("etcdutl", marks=NEW)])
@pytest.mark.parametrize("form", ["simple", "json", "fields"])
def test_status(tool: str, form: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with visit("etcd", tmp_path) as real:
        real.write(random.Random(6), 60)
        keys = real.call("KV.Range", rpc.RangeRequest(count_only=True, **EVERYTHING)).count
    words = [f"--write-out={form}", "snapshot", "status", str(tmp_path / "snapshot")]
    assert our_etcdutl(words) == 0
    ours, theirs = capsys.readouterr().out, run(tool, *words)
    if tool == "etcdutl" and version_of("etcd>=3.5") >= (3, 6):
        assert ours == theirs
    else:  # it counts all rows as keys, and has no version
        checksum, revision, _, size = FIGURE.findall(theirs)[:4]
        assert FIGURE.findall(ours)[:4] == [checksum, revision, str(keys), size]


@pytest.mark.slow
@pytest.mark.needs("etcd>=3.5")
@pytest.mark.parametrize("kind", ["etcdlite", "etcd"])
def test_members_that_three_tools_restored_are_one_cluster(kind: str, tmp_path: Path) -> None:
    snapshot = write_snapshot(tmp_path / "snapshot")
    tools = {"m0": "etcdctl", "m1": "etcdutl", "m2": "our etcdutl"}
    cluster = ",".join(f"{name}=http://127.0.0.1:{free_port()}" for name in tools)
    members = {name: member(kind, tmp_path, name, cluster=cluster) for name in tools}
    with contextlib.ExitStack() as stack:
        for name, process in members.items():
            flags = [
                flag for flag in process.command if flag.startswith(("--name", "--data-dir", "--initial"))
            ]
            run(tools[name], "snapshot", "restore", snapshot, *flags, "--initial-cluster-token=another")
            process.start()
            stack.callback(process.stop, signal.SIGKILL)
        for written, (name, process) in enumerate(members.items(), start=1):
            process.wait_ready()
            session = stack.enter_context(contextlib.closing(Session(process.client_url)))
            session.call("KV.Put", rpc.PutRequest(key=name.encode()))
            assert session.call("KV.Range", rpc.RangeRequest(**EVERYTHING)).count == 3 + written


@pytest.mark.slow
def test_a_directory_in_which_etcd_has_run_is_refused_with_a_command_that_works(tmp_path: Path) -> None:
    with visit("etcd", tmp_path / "a") as real:
        real.write(random.Random(5), 20)
        written = real.read()
    before = content_of(tmp_path)
    with pytest.raises(ConfigurationError, match="belongs to the real etcd") as refusal:
        datadir.prepare(tmp_path / "a/m0")
    assert content_of(tmp_path) == before
    advice = str(refusal.value).split("`")[-2].removeprefix("hardway etcd").removesuffix("NEW")
    run("hardway", *advice.split(), tmp_path / "b/m0")
    mistake = subprocess.run(member("etcd", tmp_path / "b").command, capture_output=True, timeout=60)
    assert mistake.returncode != 0, "the real etcd must not start empty on our files either"
    with visit("etcdlite", tmp_path / "b") as ours:
        assert ours.read() == written
