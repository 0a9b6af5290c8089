"""The server follows the CAs that the API server publishes."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from unittest.mock import AsyncMock

from componentbase import tasks, virtualtime
from metricsserver.app import AUTHENTICATION_PERIOD, follow_authentication

TYPOS = (
    {"client-ca-file": "text"},
    {"requestheader-client-ca-file": "x", "requestheader-allowed-names": "5"},
)


def test_the_port_opens_again_only_after_a_usable_change() -> None:
    client, steps = AsyncMock(), []
    client.get.side_effect = [
        {"data": data} for data in ({"ca": "old"}, *TYPOS, {"ca": "new"}, {"ca": "new"})
    ]

    async def serve(data: Mapping[str, str]) -> None:
        steps.append(f"open {data['ca']}")
        try:
            await asyncio.Event().wait()
        finally:
            steps.append("close")

    following = follow_authentication(client, {"ca": "old"}, serve)
    virtualtime.run(tasks.until_one_returns(following, asyncio.sleep(3.5 * AUTHENTICATION_PERIOD)))
    assert steps == ["open old", "close", "open new", "close"]
