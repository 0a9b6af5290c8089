"""The server with the command line of CoreDNS: `python -m clusterdns.coredns -conf Corefile`."""

from __future__ import annotations

import asyncio
import gc
import logging
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from apimachinery import atomicfile
from clusterdns import app, caddyfile, corefile, daemon, metrics
from clusterdns.caddyfile import CorefileError
from clusterdns.corefile import Settings
from clusterdns.status import CorefileStatus, InForce, record_events
from componentbase import flags, log, tasks, version, wellknown
from componentbase.clock import Clock, RealClock
from componentbase.log import Lasting
from kubeclient.rest import NotInCluster, RestClient

logger = logging.getLogger("clusterdns.coredns")  # also when it runs as `__main__`

ADDON_RELOAD = 10.0  # seconds


@dataclass(frozen=True)
class AddOn:
    """Makes the server the cluster's add-on, which no Corefile can stop or cut off from the next edit.

    `configmap` is NAMESPACE/NAME. `flags` are those of `python -m clusterdns` for the default settings.
    """

    configmap: str
    flags: Mapping[str, str]

    def default(self) -> Settings:
        return Settings([], dict(self.flags), [app.block_of(_values_of(self.flags))], reload=ADDON_RELOAD)

    def enforce(self, settings: Settings) -> None:
        """Keep the reloads, and the addresses that the pod's probes use, whatever the file says."""
        settings.reload = min(settings.reload or ADDON_RELOAD, ADDON_RELOAD)
        for plugin in ("health", "ready"):
            flag, _ = corefile.PAGES[plugin]
            if settings.flags[flag] != self.flags[flag]:
                settings.flags[flag] = self.flags[flag]
                settings.notes.append(f"plugin/{plugin}: the add-on always serves it at {self.flags[flag]}")


@dataclass(frozen=True)
class Source:
    """The Corefile, and the flags that say how it is used."""

    path: Path
    port: int = 53
    last_good: Path | None = None
    exit_on_loop: bool = True
    addon: AddOn | None = None

    def load(self, text: str | None = None) -> Settings:
        """Read the file, or an earlier text of it. It blocks. Raises OSError, also for the content."""
        if text is None:
            text = caddyfile.read(self.path)
        try:
            settings = corefile.settings(text, self.port, str(self.path))
        except CorefileError as error:
            raise OSError(str(error)) from None
        for block in settings.blocks:
            if block.on_loop and not self.exit_on_loop:
                block.on_loop = "stop forwarding"
        if self.addon:
            self.addon.enforce(settings)
        return settings

    def keep(self, settings: Settings) -> None:
        """Save the text of settings that work. It blocks."""
        if self.last_good is None or not settings.text:  # the default has none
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
    declared.string("configmap", "", "Run as the add-on whose Corefile is in this NAMESPACE/NAME.")
    declared.string("default-domain", wellknown.CLUSTER_DOMAIN, "The add-on's domain if no Corefile works.")
    values = declared.parse(argv)
    log.setup("clusterdns", 0)
    last_good = Path(values.last_good) if values.last_good else None
    defaults = {
        **dict(corefile.PAGES[plugin] for plugin in ("health", "ready")),
        "domain": values.default_domain,
    }
    addon = AddOn(values.configmap, defaults) if values.configmap else None
    source = Source(Path(values.conf), int(values.texts()["dns.port"]), last_good, values.exit_on_loop, addon)
    return tasks.run(lambda: run(source, RealClock()))


async def run(source: Source, clock: Clock) -> None:
    """Serve until cancelled, and follow the files that ask for it."""
    status = CorefileStatus()
    async with daemon.running(status) as server, tasks.Background("corefile") as background:
        loader = _Loader(server, source, status)
        await loader.start()
        if source.addon:
            background.spawn("events", _record_events(status, source.addon))
        while interval := loader.interval():
            await clock.sleep(interval)
            await loader.reload()
        await asyncio.Event().wait()


async def _record_events(status: CorefileStatus, addon: AddOn) -> None:
    await status.changed.wait()  # most servers never need this client
    try:
        client = RestClient.connect(addon.flags.get("kubeconfig", ""), user_agent="clusterdns")
    except (NotInCluster, OSError) as error:
        logger.warning("no events are recorded: %s", error)
        return
    await record_events(status, client, addon.configmap)


def _values_of(given: Mapping[str, str]) -> flags.Values:
    return app.declare_flags().parse([f"--{name}={value}" for name, value in given.items()])


class _Loader:
    """Gives the server the newest settings that work, and keeps the status true."""

    def __init__(self, server: daemon.Daemon, source: Source, status: CorefileStatus) -> None:
        self._server = server
        self._source = source
        self._status = status
        self._present = Settings([], {})
        self._failed: Settings | None = None  # an attempt can close a port for a moment, so it is made once
        self._refusal, self._problems = "", Lasting(logger)

    async def start(self) -> None:
        """Serve the file, or else its last good copy, or else the add-on's default. Raises OSError."""
        try:
            await self._apply(await asyncio.to_thread(self._source.load))
        except OSError as error:
            if not await self._start_with_last_good():
                if self._source.addon is None:
                    raise
                await self._apply(self._source.addon.default())
            self._refuse(error)
            logger.error("starting with the %s Corefile: %s", self._status.in_force, error)

    async def _start_with_last_good(self) -> bool:
        copy = self._source.last_good
        if copy is None or not await asyncio.to_thread(copy.exists):
            return False
        try:
            text = await asyncio.to_thread(caddyfile.read, copy)
            await self._apply(await asyncio.to_thread(self._source.load, text))
        except OSError as error:  # a file that it names may have changed
            logger.error("the last good Corefile no longer works: %s", error)
            return False
        return True

    def interval(self) -> float:
        """Return the seconds until the Corefile or a zone file is to be read again, or 0 for never."""
        wanted = [self._present.reload, *(file.reload for file in self._present.zone_files)]
        return min((max(seconds, 1.0) for seconds in wanted if seconds > 0), default=0.0)

    async def reload(self) -> None:
        """Apply the files if they have changed. After a refusal, the present settings stay."""
        found = None
        try:
            # Without the plugin `reload`, the Corefile's own text stays as it is.
            found = await asyncio.to_thread(
                self._source.load, None if self._present.reload else self._present.text
            )
            if found == self._failed:
                self._problems.error(self._refusal)
                return
            if found != self._present:
                await self._replace(found)
        except OSError as error:
            # A timeout is the API server's fault, so the same file may work later.
            self._failed = None if isinstance(error, TimeoutError) else found
            metrics.failed_reloads.inc()
            self._refusal = f"Corefile changed but reload failed: {error}"
            self._problems.error(self._refusal)
            self._refuse(error)
        else:
            self._failed = None
            self._status.update("", "current")

    def _refuse(self, error: OSError) -> None:
        in_force: InForce = "last good" if self._present.text else "default"
        self._status.update(str(error) or repr(error), in_force)

    async def _replace(self, found: Settings) -> None:
        logger.info("Reloading")
        try:
            await self._apply(found)
        except OSError:
            await self._apply(self._present)
            raise
        logger.info("Reloading complete")

    async def _apply(self, settings: Settings) -> None:
        for note in settings.notes:
            logger.info("%s", note)
        try:
            await self._server.configure(_values_of(settings.flags), settings.blocks)
        except ValueError as error:  # such as a path with a null byte
            raise OSError(str(error)) from None
        self._present = settings
        await asyncio.to_thread(self._source.keep, settings)


if __name__ == "__main__":
    gc.freeze()  # the objects of imports stay for good, so no collection needs to visit them
    sys.exit(main(sys.argv[1:]))
