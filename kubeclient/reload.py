"""Notices when certificates are rotated by replacing the kubeconfig or the files that it names."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from componentbase.clock import Clock, RealClock
from componentbase.log import Lasting
from componentbase.tlsutil import read_files
from pki.kubeconfig import Kubeconfig, KubeconfigError, load

log = logging.getLogger(__name__)

INTERVAL = 10.0
"""Seconds between two checks."""


async def replaced(path: Path, clock: Clock, interval: float = INTERVAL) -> None:
    """Wait until `path` contains other credentials than now. Unusable files are logged and ignored."""
    before, problems = _usable(path), Lasting(log)
    files, unchanged = [path], None
    while True:
        await clock.sleep(interval)
        if (content := read_files(files)) == unchanged:  # parsing would be most of an idle proxy's work
            continue
        try:
            now = load(path)
        except FileNotFoundError:  # the file is being replaced
            continue
        except (KubeconfigError, OSError) as error:
            problems.error(f"the new kubeconfig is not used: {error}")
            continue
        if now != before:
            return
        files, unchanged = [file for file in (path, now.ca_file, *now.user_files) if file], content


async def reconnecting(kubeconfig: str, serve: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run `serve` until it returns. It begins again whenever the kubeconfig is replaced."""
    if not kubeconfig:
        await serve()
        return
    while True:
        async with asyncio.TaskGroup() as group:
            serving = group.create_task(serve(), name="serve")
            watching = group.create_task(replaced(Path(kubeconfig), RealClock()), name="kubeconfig")
            await asyncio.wait([serving, watching], return_when=asyncio.FIRST_COMPLETED)
            if serving.done():
                watching.cancel()
                return
            log.info("the kubeconfig was replaced, connecting anew")
            serving.cancel()


def _usable(path: Path) -> Kubeconfig | None:
    try:
        return load(path)
    except KubeconfigError, OSError:
        return None
