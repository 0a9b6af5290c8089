"""The code that docs/how-it-works.md shows is the code that runs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from etcdlite import app
from etcdlite.client import EtcdClient
from etcdlite.client.ops import compare_mod, op_put
from etcdlite.mvcc import swap
from etcdlite.server.kv import KV
from tests.etcdlite.server import members
from tests.trails import Ran, not_run, recording

STORE_WRITE = "A write to the store"


def ran_in_a_member(folder: Path, write: Callable[[EtcdClient], Awaitable[object]]) -> Ran:
    """The functions that run for one call to a member of this process."""
    member = members.member("etcdlite", folder)
    flags = [word for word in member.command if word.startswith("--")]

    async def main(ran: Ran) -> Ran:
        server = app.build(app.declare_flags().parse(flags, {}))
        async with asyncio.TaskGroup() as tasks, EtcdClient([member.client_url], timeout=60) as client:
            running = tasks.create_task(server.run())
            await client.range(b"a")  # it is repeated until the member serves
            ran.clear()
            await write(client)
            found = ran.copy()
            running.cancel()
        return found

    with recording() as ran:
        return asyncio.run(main(ran))


def test_a_put_runs_the_trail_of_a_write_to_the_store(tmp_path: Path) -> None:
    assert not_run(STORE_WRITE, ran_in_a_member(tmp_path, lambda client: client.put(b"a", b"b"))) == []


def test_the_write_of_an_apiserver_differs_only_where_the_page_says_so(tmp_path: Path) -> None:
    ran = ran_in_a_member(tmp_path, lambda client: client.txn([compare_mod(b"a", 0)], [op_put(b"a", b"b")]))
    assert not_run(STORE_WRITE, ran) == ["KV.put", "etcdlite/mvcc/txn.py", "apply_put"]
    assert {KV.txn.__code__, swap.attempt.__code__} <= ran
