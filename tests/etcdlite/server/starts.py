"""The start of a member in this process, up to the point where it would run."""

from __future__ import annotations

import asyncio
from pathlib import Path

from etcdlite import app
from etcdlite.server.server import EtcdServer

_ANY_PORTS = ("--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0")


def open_and_close(data_dir: Path, *flags: str) -> EtcdServer:
    given = app.declare_flags().parse([f"--data-dir={data_dir}", *_ANY_PORTS, *flags], {})

    async def main() -> EtcdServer:
        async with app.opened(given) as server:
            server.state_machine.backend.close()
            return server

    return asyncio.run(main())
