"""`/ready` of a server that has just started."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from clusterdns.pages import ReadyPage


@pytest.mark.parametrize(("in_time", "status"), [(True, 200), (False, 503)])
def test_it_waits_for_the_first_lists(in_time: bool, status: int) -> None:
    async def wait_synced(seconds: float) -> None:
        if not in_time:
            raise TimeoutError
        factory.synced = True

    factory: Any = SimpleNamespace(synced=False)
    sent = asyncio.Queue[dict[str, Any]]()
    asyncio.run(ReadyPage(wait_synced, lambda: factory.synced)({"path": "/ready"}, None, sent.put))
    assert sent.get_nowait()["status"] == status
