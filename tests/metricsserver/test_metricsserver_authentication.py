"""The server follows the CAs that the API server publishes."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from unittest.mock import AsyncMock

from componentbase import tasks, virtualtime
from metricsserver.app import AUTHENTICATION_PERIOD, follow_authentication


def test_the_port_opens_again_only_after_a_change() -> None:
    client, steps = AsyncMock(), []
    client.get.side_effect = [{"data": {"ca": ca}} for ca in ("old", "new", "new")]

    async def serve(data: Mapping[str, str]) -> None:
        steps.append(f"open {data['ca']}")
        try:
            await asyncio.Event().wait()
        finally:
            steps.append("close")

    following = follow_authentication(client, {"ca": "old"}, serve)
    virtualtime.run(tasks.until_one_returns(following, asyncio.sleep(3.5 * AUTHENTICATION_PERIOD)))
    assert steps == ["open old", "close", "open new", "close"]
