"""Implements `--stop-at`, which runs a command against the cluster state at one moment of a simulation.

The simulation process writes etcd's keys to a directory and exits. This process, which was never patched,
then serves them with a real API server. That works even for a moment when no simulated API server was up.

The server is the same as for `etcd snapshot serve`: it is read-only, listens on loopback and requires a
client certificate. The certificates are newly generated, because anyone could derive the simulation's keys
from its seed. No etcd runs, because it would let Events expire.
"""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass
from itertools import batched
from pathlib import Path
from typing import NoReturn

from apiserver import tls
from apiserver.app import Server, declare_flags
from apiserver.rest import readonly, render
from apiserver.storage.interface import Batch, Compacted, FutureRevision, Page, Refused, Stored
from componentbase import tasks
from componentbase.clock import RealClock
from componentbase.flags import Values
from componentbase.forwarder import Forwarder
from componentbase.http.server import serve
from componentbase.listening import listen
from deploy.etcdtools import serve as snapshots
from hardway import isolation

START_SECONDS = 120.0
WITHOUT_START_FILES = {"bash": "--norc", "zsh": "--no-rcs", "fish": "--no-config"}


@dataclass(frozen=True)
class FrozenStore:
    """A read-only store that holds a single revision of etcd. `Store` describes the methods."""

    keys: dict[str, Stored]
    revision: int
    seconds: float  # since the start of the scenario
    time_of_day: float

    async def current_revision(self) -> int:
        return self.revision

    async def lack_of_space(self) -> str:
        return ""

    async def get(self, key: str) -> tuple[Stored | None, int]:
        return self.keys.get(key), self.revision

    async def value_if_current(self, key: str, revision: int) -> bytes | None:
        stored = self.keys.get(key)
        return stored.value if stored and stored.revision == revision else None

    async def list(self, prefix: str, *, start: str = "", limit: int = 0, revision: int = 0) -> Page:
        if revision > self.revision:
            raise FutureRevision(f"the simulation has stopped at revision {self.revision}")
        if 0 < revision < self.revision:
            raise Compacted(revision)
        found = [self.keys[key] for key in sorted(self.keys) if key.startswith(prefix) and key >= start]
        return Page(found[: limit or None], self.revision, len(found))

    async def stream(
        self, prefix: str, *, start: str, revision: int, size: int
    ) -> AsyncGenerator[Sequence[Stored]]:
        page = await self.list(prefix, start=start, revision=revision)
        for items in batched(page.items, size, strict=False):
            yield items

    async def watch(self, start: int) -> AsyncGenerator[Batch]:
        yield Batch(self.revision)
        await asyncio.Event().wait()

    async def _refuse(self, *arguments: object, **options: object) -> NoReturn:
        raise Refused("the simulation has stopped")

    create = update = delete = _refuse


class _StoppedClock(RealClock):
    def __init__(self, time_of_day: float) -> None:
        self._time_of_day = time_of_day

    def now(self) -> float:
        return self._time_of_day


def run_command(store: FrozenStore, command: Sequence[str], folder: Path, *, is_shell: bool) -> int:
    """Run a command with KUBECONFIG pointing at the frozen cluster, and return its exit code.

    Raises OSError if the API server cannot be set up.
    """
    render.CLOCK = _StoppedClock(store.time_of_day)
    readonly.REASON = (
        f"the simulation has stopped at {store.seconds:g} s, so this cluster is read-only, "
        "and its nodes and pods are not reachable"
    )
    with listen(snapshots.LOOPBACK, 0) as listener:
        port = listener.getsockname()[1]
        pki = snapshots.make_pki(folder, port)
        flags = [f"--{name}={value}" for name, value in snapshots.serving_flags(pki, port).items()]
        values = declare_flags().parse(flags)
        # Otherwise kubectl would create a cache for each port in the user's home directory.
        variables = {"KUBECACHEDIR": str(folder / "cache")}
        if is_shell:
            print(
                f"Use kubectl here, and `exit` to leave. KUBECONFIG is {pki.admin_kubeconfig}",
                file=sys.stderr,
            )
        with isolation.only(pki.admin_kubeconfig):
            return asyncio.run(_serve_during(command, variables, values, store, listener, is_shell))


def shell_command(shell: str) -> list[str]:
    """Return the command for the user's shell without its start-up files, or else for /bin/sh.

    Such a file may set KUBECONFIG or an alias, with which kubectl would write to a real cluster.
    """
    option = WITHOUT_START_FILES.get(Path(shell).name)
    return [shell, option] if option else ["/bin/sh"]


async def _serve_during(
    command: Sequence[str],
    variables: dict[str, str],
    values: Values,
    store: FrozenStore,
    listener: socket.socket,
    is_shell: bool,
) -> int:
    server = Server(values, store)
    async with server.running(), tasks.Background("frozen") as background:
        async with tasks.deadline(START_SECONDS, "the start of the API server"):
            await server.cacher.ready.wait()
            await server.custom_resources.settle()
        context = tls.serving_context(values)
        background.spawn("listener", serve(server.app, sock=listener, ssl_context=context, shutdown_grace=0))
        with Forwarder(is_shell=is_shell) as forwarder:
            return await asyncio.to_thread(_run_in_foreground, forwarder, command, variables)


def _run_in_foreground(forwarder: Forwarder, command: Sequence[str], variables: dict[str, str]) -> int:
    try:
        process = subprocess.Popen(command, env={**os.environ, **variables})
    except OSError as error:
        print(f"hardway: {command[0]}: {error.strerror}", file=sys.stderr)
        return 126
    return forwarder.wait(process)
