"""One etcd member in a process of its own."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

from etcdlite.client import EtcdClient
from tests.support import commandlines
from tests.support.launcher import Daemon
from tests.support.ports import free_port


@contextlib.contextmanager
def member(program: list[str], directory: Path) -> Iterator[str]:
    """One member of etcd or etcdlite on loopback."""
    url, peer = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    directory.mkdir(parents=True, exist_ok=True)
    flags = commandlines.etcd("default", directory / "data", url, {"default": peer})
    with Daemon([*program, *commandlines.arguments(flags)], directory / "etcd.log").running():
        asyncio.run(_serving(url))
        yield url


async def _serving(url: str) -> None:
    """Wait until the member responds. On a busy machine, its start takes long."""
    async with EtcdClient([url], timeout=120) as client:
        await client.range(b"a")
