"""Runs real members for tests, of etcdlite or of the installed etcd, on free loopback ports."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import httpx

from etcdlite.client import EtcdClient
from etcdlite.tools.dump import dump_database
from tests.programs import identity
from tests.support import commandlines
from tests.support.launcher import START_SECONDS, Daemon, is_listening
from tests.support.polling import poll_async
from tests.support.ports import free_port

FLUSH_SECONDS = 60.0
KINDS = ("etcdlite", "etcd")
OLD_ETCD = "etcd before 3.6"  # a further kind, which still has the v2 API
NEEDS = {"etcdlite": (), "etcd": ("etcd",)}


@dataclass(kw_only=True)
class MemberProcess(Daemon):
    """One member and its URLs. A restart has the same data."""

    client_url: str
    peer_url: str
    metrics_url: str

    def wait_ready(self) -> None:
        """Wait until the member responds. Otherwise fail with its log."""
        port = int(self.client_url.rpartition(":")[2])
        self.wait_until(lambda: is_listening(port))

    async def until_flushed(self, text: str) -> None:
        """Wait until the dump of an etcdlite member's database file has this text."""
        data = self.log.with_suffix("")

        async def is_flushed() -> bool:
            return text in await asyncio.to_thread("\n".join, dump_database(data))

        await poll_async(is_flushed, FLUSH_SECONDS, pause=0.05)


def program(kind: str) -> list[str]:
    if kind == OLD_ETCD:  # the set-up provides one, but a newer one may come first
        found = filter(None, (shutil.which("etcd", path=folder) for folder in os.get_exec_path()))
        return [next(each for each in found if identity.version(Path(each)) < (3, 6))]
    return commandlines.ours("etcdlite") if kind == "etcdlite" else ["etcd"]


def member(
    kind: str,
    folder: Path,
    name: str = "m0",
    *,
    cluster: str = "",
    extra: Sequence[str] = (),
    scheme: str = "http",
) -> MemberProcess:
    """A member that is not started yet. Without `cluster` it is the only one."""
    client, peer, metrics = (free_port() for _ in range(3))
    client_url, peer_url = f"{scheme}://127.0.0.1:{client}", f"http://127.0.0.1:{peer}"
    peer_urls = dict(part.split("=") for part in cluster.split(",")) if cluster else {name: peer_url}
    metrics_url = f"http://127.0.0.1:{metrics}"
    flags = commandlines.etcd(name, folder / name, client_url, peer_urls)
    flags["listen-metrics-urls"] = metrics_url
    command = [*program(kind), *commandlines.arguments(flags), *extra]
    return MemberProcess(
        command,
        folder / f"{name}.log",
        client_url=client_url,
        peer_url=peer_urls[name],
        metrics_url=metrics_url,
    )


def version(url: str) -> tuple[int, ...]:
    """The major and minor version of the member at this plain client URL."""
    reported = httpx.get(f"{url}/version", trust_env=False, verify=False, timeout=START_SECONDS).json()
    return tuple(map(int, reported["etcdserver"].split(".")[:2]))


@contextlib.contextmanager
def running(
    kind: str, folder: Path, *, extra: Sequence[str] = (), scheme: str = "http"
) -> Iterator[MemberProcess]:
    """Run one member. It is ready, and is killed at the end of the block."""
    one = member(kind, folder, extra=extra, scheme=scheme)
    one.start()
    try:
        one.wait_ready()
        yield one
    finally:
        one.stop(signal.SIGKILL)


@contextlib.contextmanager
def serving(kind: str, folder: Path) -> Iterator[str]:
    """Run one member as the store of an API server. Yields its URL once it has answered a read."""

    async def read(url: str) -> None:
        async with EtcdClient([url], timeout=START_SECONDS) as client:
            await client.range(b"a")

    folder.mkdir(parents=True, exist_ok=True)
    with running(kind, folder) as one:
        asyncio.run(read(one.client_url))
        yield one.client_url


@contextlib.contextmanager
def running_cluster(
    folder: Path, size: int = 3, *, extra: Sequence[str] = (), kind: str = "etcdlite"
) -> Iterator[list[MemberProcess]]:
    """Run members that form one cluster. Members that a test adds to the list are also stopped."""
    names = [f"m{number}" for number in range(size)]
    cluster = ",".join(f"{name}=http://127.0.0.1:{free_port()}" for name in names)
    members = [member(kind, folder, name, cluster=cluster, extra=extra) for name in names]
    try:
        for each in members:
            each.start()
        for each in members:
            each.wait_ready()
        yield members
    finally:
        for each in members:
            each.kill()
