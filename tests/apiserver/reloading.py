"""Changes a file that the API server reloads."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.apiserver.harness import Harness


async def change(api: Harness, file: Path, content: bytes) -> None:
    await asyncio.to_thread(file.write_bytes, content)
    await apply_changes(api)


async def apply_changes(api: Harness) -> None:
    for followed in api.server.reloader.followed:
        await followed.apply_change()
