"""The server with the command line of CoreDNS: `python -m clusterdns.coredns -conf Corefile`."""

from __future__ import annotations

import asyncio
import gc
import logging
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from apimachinery import atomicfile
from clusterdns import app, caddyfile, corefile, daemon, metrics
from clusterdns.caddyfile import CorefileError
from clusterdns.corefile import Settings
from componentbase import flags, log, tasks, version
from componentbase.clock import Clock, RealClock

logger = logging.getLogger("clusterdns.coredns")  # also when it runs as `__main__`


@dataclass(frozen=True)
class Source:
    """The Corefile, and the flags that say how it is used."""

    path: Path
    port: int = 53
    last_good: Path | None = None
    exit_on_loop: bool = True

    def load(self, copy: Path | None = None) -> Settings:
        """Read the file, or a copy of it. It blocks. Raises OSError, also for the content."""
        try:
            settings = corefile.settings(caddyfile.read(copy or self.path), self.port, str(self.path))
        except CorefileError as error:
            raise OSError(str(error)) from None
        for block in settings.blocks:
            if block.on_loop and not self.exit_on_loop:
                block.on_loop = "stop forwarding"
        return settings

    def keep(self, settings: Settings) -> None:
        """Save the text of settings that work. It blocks."""
        if self.last_good is None:
            return
        try:
            atomicfile.write_if_changed(self.last_good, settings.text.encode())
        except OSError as error:
            logger.warning("cannot save the last good Corefile: %s", error)


def main(argv: Sequence[str]) -> int:
    """Run the server; returns the exit status."""
    declared = flags.Flags(
        "coredns", "clusterdns with a Corefile.", version=version.GIT_VERSION, go_flag=True
    )
    declared.string("conf", "Corefile", "The Corefile.")
    declared.integer("dns.port", 53, "The port of a server block that names none.")
    declared.string("last-good", "", "Keep the last good Corefile here, and start with it if need be.")
    declared.boolean("exit-on-loop", True, "If false, the plugin `loop` only switches forwarding off.")
    values = declared.parse(argv)
    log.setup("clusterdns", 0)
    last_good = Path(values.last_good) if values.last_good else None
    source = Source(Path(values.conf), int(values.texts()["dns.port"]), last_good, values.exit_on_loop)
    return tasks.run(lambda: run(source, RealClock()))


async def run(source: Source, clock: Clock) -> None:
    """Serve until cancelled. With the plugin `reload`, follow the file."""
    async with daemon.running() as server:
        present = tried = await _start(server, source)
        while present.reload:
            await clock.sleep(present.reload)
            try:
                found = await asyncio.to_thread(source.load)
                if found != tried:  # an attempt that fails can close a port for a moment, so it is made once
                    tried = found
                    await _reload(server, source, present, found)
                    present = found
            except OSError as error:
                metrics.failed_reloads.inc()
                logger.error("Corefile changed but reload failed: %s", error)
        await asyncio.Event().wait()


async def _start(server: daemon.Daemon, source: Source) -> Settings:
    """Serve the file, or else its last good copy. Raises OSError."""
    try:
        settings = await asyncio.to_thread(source.load)
        await _apply(server, source, settings)
    except OSError as error:
        if source.last_good is None or not await asyncio.to_thread(source.last_good.exists):
            raise
        logger.error("starting with the last good Corefile: %s", error)
        settings = await asyncio.to_thread(source.load, source.last_good)
        await _apply(server, source, settings)
    return settings


async def _reload(server: daemon.Daemon, source: Source, present: Settings, found: Settings) -> None:
    """Raises OSError, and then the present settings stay."""
    logger.info("Reloading")
    try:
        await _apply(server, source, found)
    except OSError:
        await _apply(server, source, present)
        raise
    logger.info("Reloading complete")


async def _apply(server: daemon.Daemon, source: Source, settings: Settings) -> None:
    for note in settings.notes:
        logger.info("%s", note)
    values = app.declare_flags().parse([f"--{name}={value}" for name, value in settings.flags.items()])
    await server.configure(values, settings.blocks)
    await asyncio.to_thread(source.keep, settings)


if __name__ == "__main__":
    gc.freeze()  # the objects of imports stay for good, so no collection needs to visit them
    sys.exit(main(sys.argv[1:]))
