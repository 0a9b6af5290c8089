"""Starts that are refused, and other expected exits: each has a message, and changes no stored byte."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path

import pytest

from componentbase import filelock
from etcdlite import app
from etcdlite.client import EtcdClient
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.snapshot import datadir
from etcdlite.tools.restore import Layout, Restore, restore
from etcdlite.wal.records import WalCorrupt
from tests.etcdlite.server import members
from tests.etcdlite.server.starts import count_start, open_and_close
from tests.etcdlite.snapshot.files import content_of, write_snapshot


def restore_for_etcd(data_dir: Path) -> None:
    snapshot = write_snapshot(data_dir.with_name("snapshot"))
    options = {"initial_cluster": {"a": ["http://127.0.0.1:1"]}, "initial_cluster_token": ""}
    restore(Restore(snapshot=snapshot, data_dir=data_dir, name="a", layout=Layout.ETCD, **options))


@pytest.mark.parametrize("kind", ["peer", "client", "metrics"])
def test_a_taken_port_is_found_before_a_directory_is_made_or_converted(kind: str, tmp_path: Path) -> None:
    restore_for_etcd(tmp_path / "restored")
    before = content_of(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for name in ("restored", "new"):
            with pytest.raises((ConfigurationError, OSError), match="cannot listen on"):
                open_and_close(
                    tmp_path / name, f"--listen-{kind}-urls=http://127.0.0.1:{taken.getsockname()[1]}"
                )
    assert content_of(tmp_path) == before


def test_members_and_restores_take_the_same_lock(tmp_path: Path) -> None:
    with datadir.locked(tmp_path / "d"):
        for second in (open_and_close, restore_for_etcd):
            with pytest.raises(filelock.InUse):
                second(tmp_path / "d")
    assert not content_of(tmp_path / "d")


@pytest.mark.parametrize(("zeros", "message"), [(512, "later writes follow"), (100_000, "log lost")])
def test_a_damaged_log_is_left_as_it_is(zeros: int, message: str, tmp_path: Path) -> None:
    member = members.member("etcdlite", tmp_path)
    flags = [word for word in member.command if word.startswith("--")]
    given = app.declare_flags().parse([*flags, "--enable-v2"], {})

    async def serve() -> None:
        async with app.opened(given) as server:
            await server.run()

    async def fill() -> None:
        async with asyncio.TaskGroup() as tasks, EtcdClient([member.client_url], timeout=60) as client:
            serving = tasks.create_task(serve())
            for _ in range(10):
                await client.put(b"k", b"v" * 300)
            serving.cancel()

    asyncio.run(fill())
    with (tmp_path / f"m0/member/wal/{0:016x}.wal").open("r+b") as segment:
        segment.seek(1024)
        segment.write(bytes(zeros))
    before = content_of(tmp_path)
    with pytest.raises(ExceptionGroup) as refusal:
        asyncio.run(serve())
    assert refusal.group_contains((WalCorrupt, ConfigurationError), match=message)
    assert content_of(tmp_path) == before


def test_a_start_removes_the_copies_of_a_killed_process(tmp_path: Path) -> None:
    count_start(tmp_path)
    for name in ("db.tmp", "db.new"):
        (tmp_path / "member" / name).write_bytes(b"half")
    assert count_start(tmp_path) == 2
    assert not list(tmp_path.glob("member/db.*"))


@pytest.mark.slow
def test_a_removed_member_exits_with_a_message(tmp_path: Path) -> None:
    async def remove(cluster: list[members.MemberProcess]) -> None:
        async with EtcdClient([cluster[1].client_url], timeout=60) as client:
            listed = (await client.member_list()).members
            await client.member_remove(
                next(each.ID for each in listed if cluster[0].peer_url in each.peerURLs)
            )

    with members.running_cluster(tmp_path) as cluster:
        asyncio.run(remove(cluster))
        assert cluster[0].process is not None and cluster[0].process.wait(60) == 0
        assert "etcdlite: the member has been permanently removed" in cluster[0].log.read_text()
        assert "Traceback" not in cluster[0].log.read_text()
