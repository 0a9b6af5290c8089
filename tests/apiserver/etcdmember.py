"""One etcd member in a process of its own."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from etcdlite.client import EtcdClient
from tests.apiserver.devserver import ROOT, stop
from tests.programs.identity import assert_real_process
from tests.support.ports import free_port


@contextlib.contextmanager
def member(program: list[str], directory: Path) -> Iterator[str]:
    """One member of etcd or etcdlite on loopback."""
    url, peer = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    command = [
        *program,
        f"--data-dir={directory}",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
    ]
    command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    command += [f"--initial-cluster=default={peer}"]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=ROOT)
    try:
        asyncio.run(_serving(url))
        if program[0] != sys.executable:
            assert_real_process("etcd", process.pid)
        yield url
    finally:
        stop(process)


async def _serving(url: str) -> None:
    """Wait until the member responds. On a busy machine, its start takes long."""
    async with EtcdClient([url], timeout=120) as client:
        await client.range(b"a")
