"""Wraps each run on a real cluster, to monitor the testbed and to clean up no matter how the run ends."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from componentbase import interrupts
from hardway.chaos import active
from hardway.chaos.checks.observed import Remark
from hardway.chaos.checks.record import Run
from hardway.chaos.cluster import Cluster
from hardway.chaos.real import cleanup, cpu, paths, runfiles
from hardway.chaos.running.maintenance import api
from kubeclient.rest import RestClient


@dataclass(frozen=True)
class Session:
    cluster: Cluster
    client: RestClient
    file: runfiles.RunFile

    @contextlib.asynccontextmanager
    async def recording(self, run: Run) -> AsyncIterator[None]:
        """Record CPU usage and pod network outages in `run` during the block, and clean up afterwards."""

        def warn(remark: Remark) -> None:
            run.application.notes.append(remark)
            cleanup.print_warning(remark)  # print it too, because an interrupted run shows no verdict

        run.id = self.file.id
        try:
            with cpu.measuring(self.cluster, run.cpu):
                async with paths.watching(self.cluster, self.client, self.file.probe_namespace, run, warn):
                    yield
        finally:
            await api.uninterrupted(cleanup.clean_up(self.cluster, self.file, warn))


def run(cluster: Cluster, work: Callable[[Session], Awaitable[Run]], *, load: str = "") -> Run:
    """Run `work` in a new session. `work` must use `Session.recording`, which does the cleanup.

    After a stop signal, this raises KeyboardInterrupt once the cleanup has finished.
    """

    async def main(file: runfiles.RunFile) -> Run:
        _cancel_on_signals()
        # The default executor has so few threads that slow faults would block all others.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(active.THREADS))
        async with RestClient.from_kubeconfig(cluster.kubeconfig, user_agent="hardway-chaos") as client:
            return await work(Session(cluster, client, file))

    try:
        with interrupts.on_stop_signals():  # restores the command's handlers, which asyncio removes
            return asyncio.run(main(runfiles.begin(cluster, load)))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None


def _cancel_on_signals() -> None:
    """Cancel the run on the first stop signal, and ignore later signals so that the cleanup can finish."""
    task = asyncio.current_task()
    assert task is not None
    is_interrupted = False

    def interrupt() -> None:
        nonlocal is_interrupted
        if not is_interrupted:
            is_interrupted = True
            task.cancel()
        with contextlib.suppress(OSError):  # the terminal may be gone
            print("Undoing the faults and removing what the run created.", file=sys.stderr)

    for number in interrupts.STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:  # ignored under nohup, for example
            asyncio.get_running_loop().add_signal_handler(number, interrupt)
