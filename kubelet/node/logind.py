"""Learns of a machine's shutdown, and delays it: through logind, or through pid 1 of a cluster's host.

Upstream: `nodeshutdown/systemd`.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import logging
import math
import os
import re
import signal
from collections.abc import AsyncIterator
from pathlib import Path

from apimachinery import atomicfile
from componentbase import programs
from componentbase.clock import Clock
from kubelet.linux import slices

log = logging.getLogger(__name__)

LOGIND = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
DROP_IN = Path("/run/systemd/logind.conf.d/99-kubelet.conf")  # in /run, so that it ends with the boot
RELOAD_SECONDS = 0.5  # for logind to read its configuration
SCHEDULED = Path("/run/systemd/shutdown/scheduled")
INHIBITORS = Path("/run/systemd/inhibit")
INTERVAL = 0.5  # seconds between two reads of SCHEDULED


class Logind:
    """Speaks to logind through systemd's own programs. All methods raise OSError."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    @contextlib.asynccontextmanager
    async def delaying(self, seconds: float) -> AsyncIterator[None]:
        """Hold a delay inhibitor, with which a shutdown waits for at most `seconds`."""
        await self._allow_delay(seconds)
        options = ("--what=shutdown", "--mode=delay", "--who=kubelet", "--why=Pods need time to stop")
        # `cat` starts once the lock is granted. It ends with its input, at the latest with the kubelet.
        async with programs.running("systemd-inhibit", *options, "cat") as process:
            assert process.stdin is not None and process.stdout is not None
            process.stdin.write(b"\n")
            async with asyncio.timeout(slices.TIMEOUT):
                line = await process.stdout.readline()
            if line != b"\n":
                log.warning("shutdown cannot be held up: %s", line.decode(errors="replace").strip())
            yield

    async def until(self, *, shutting_down: bool) -> None:
        """Wait until a shutdown begins, or is called off. One that is only planned does not count."""
        match = f"--match=type='signal',interface='{LOGIND[2]}',member='PrepareForShutdown'"
        # The kubelet's unit lets its children live on, so the kernel must end the monitor after a crash.
        async with programs.running("setpriv", "--pdeathsig=KILL", "busctl", "monitor", match) as process:
            assert process.stdout is not None
            # The monitor prints a line when it has subscribed, so the check after it leaves no gap.
            while (await _property("PreparingForShutdown") == "true") != shutting_down:
                if not await process.stdout.read(1 << 16):
                    raise OSError("busctl has stopped to report the signals of logind")

    async def _allow_delay(self, seconds: float) -> None:
        """Raise logind's limit for a delay, which is five seconds by default."""
        if await _longest_delay() >= seconds:
            return
        setting = f"[Login]\nInhibitDelayMaxSec={math.ceil(seconds)}\n"
        await asyncio.to_thread(atomicfile.write, DROP_IN, setting.encode())
        await slices.call_systemd("KillUnit", "ssi", "systemd-logind.service", "all", str(int(signal.SIGHUP)))
        await self._clock.sleep(RELOAD_SECONDS)
        if (allowed := await _longest_delay()) < seconds:
            log.warning("InhibitDelayMaxSec of logind gives pods only %g of their %g s", allowed, seconds)


async def _longest_delay() -> float:
    return int(await _property("InhibitDelayMaxUSec")) / 1e6


async def _property(name: str) -> str:
    """The value of a property of logind. busctl prints its type in front of it."""
    async with asyncio.timeout(slices.TIMEOUT):
        status, output, complaint = await programs.run(["busctl", "get-property", *LOGIND, name])
    if status:
        raise OSError(f"logind: {name}: {complaint}")
    return output.decode().split()[-1]


class HostInit:
    """Speaks to pid 1 of a cluster's host, which has no D-Bus (`deploy/hosts/inhibitors.py`).

    It announces a shutdown in the file SCHEDULED, and waits while a file in INHIBITORS is locked.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    @contextlib.asynccontextmanager
    async def delaying(self, seconds: float) -> AsyncIterator[None]:
        """Hold the lock that delays a shutdown. The host knows the `seconds` from its topology."""
        descriptor = _lock()
        try:
            yield
        finally:
            if descriptor >= 0:
                os.close(descriptor)

    async def until(self, *, shutting_down: bool) -> None:
        """Wait until a shutdown begins, or is called off. One that is only planned does not count."""
        while self._is_due() != shutting_down:
            await self._clock.sleep(INTERVAL)

    def _is_due(self) -> bool:
        try:
            planned = re.search(rb"^USEC=(\d+)$", SCHEDULED.read_bytes(), re.MULTILINE)
        except FileNotFoundError:
            return False
        return planned is None or int(planned[1]) / 1e6 <= self._clock.now()


def _lock() -> int:
    """Open and lock the kubelet's file in INHIBITORS. Returns its descriptor, or -1."""
    descriptor = -1
    try:
        INHIBITORS.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(INHIBITORS / "kubelet", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        log.warning("shutdown cannot be held up: %s", error)
    return descriptor
