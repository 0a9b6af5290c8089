"""The server with the command line of CoreDNS: `python -m clusterdns.coredns -conf Corefile`."""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from clusterdns import app, caddyfile, corefile, metrics
from clusterdns.caddyfile import CorefileError
from clusterdns.corefile import Settings
from componentbase import flags, log, tasks, version
from componentbase.clock import Clock, RealClock

logger = logging.getLogger(__name__)


def main(argv: Sequence[str]) -> int:
    """Run the server; returns the exit status."""
    declared = flags.Flags(
        "coredns", "clusterdns with a Corefile.", version=version.GIT_VERSION, go_flag=True
    )
    declared.string("conf", "Corefile", "The Corefile.")
    declared.integer("dns.port", 53, "The port of a server block that names none.")
    values = declared.parse(argv)
    log.setup("clusterdns", 0)
    read = partial(load, Path(values.conf), int(values.texts()["dns.port"]))
    return tasks.run(lambda: run(read, RealClock()))


def load(path: Path, port: int) -> Settings:
    """Read a Corefile. Raises OSError, also for its content."""
    try:
        return corefile.settings(caddyfile.read(path), port, str(path))
    except CorefileError as error:
        raise OSError(str(error)) from None


async def run(read: Callable[[], Settings], clock: Clock) -> None:
    """Serve until cancelled. With the plugin `reload`, the server starts again when its settings change."""
    settings = await asyncio.to_thread(read)
    while True:
        for note in settings.notes:
            logger.info("%s", note)
        values = app.declare_flags().parse([f"--{name}={value}" for name, value in settings.flags.items()])
        async with asyncio.TaskGroup() as group:
            server = group.create_task(app.run(values, settings.blocks), name="server")
            settings = await _changed(settings, read, clock)
            logger.info("Reloading")
            server.cancel()


async def _changed(present: Settings, read: Callable[[], Settings], clock: Clock) -> Settings:
    """Wait for other settings. A wrong file is logged, and the present ones stay."""
    if not present.reload:
        await asyncio.Event().wait()
    while True:
        await clock.sleep(present.reload)
        try:
            if (found := await asyncio.to_thread(read)) != present:
                return found
        except OSError as error:
            metrics.failed_reloads.inc()
            logger.error("Corefile changed but reload failed: %s", error)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
