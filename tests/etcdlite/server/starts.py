"""The start of a member in this process."""

from __future__ import annotations

import asyncio
from pathlib import Path

from etcdlite import app
from etcdlite.client import EtcdClient
from etcdlite.server.server import EtcdServer
from tests.support.ports import free_port

_ANY_PORTS = ("--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0")
_QUICK = ("--heartbeat-interval=10", "--election-timeout=50")


def open_and_close(data_dir: Path, *flags: str) -> EtcdServer:
    given = app.declare_flags().parse([f"--data-dir={data_dir}", *_ANY_PORTS, *flags], {})

    async def main() -> EtcdServer:
        async with app.opened(given) as server:
            server.state_machine.backend.close()
            return server

    return asyncio.run(main())


def count_start(data_dir: Path, *flags: str) -> int:
    """Run a member alone, and put one key. Returns how often it has been put."""
    url = f"http://127.0.0.1:{free_port()}"
    arguments = [f"--data-dir={data_dir}", _ANY_PORTS[1], f"--listen-client-urls={url}", *_QUICK, *flags]

    async def main() -> int:
        async with app.opened(app.read_flags(arguments, {})) as server, asyncio.TaskGroup() as tasks:
            serving = tasks.create_task(server.run())
            await server.consensus.joined.wait()
            async with EtcdClient([url], timeout=60) as client:
                await client.put(b"starts", b"")
                found = await client.range(b"starts")
            serving.cancel()
        return found.kvs[0].version

    return asyncio.run(main())
