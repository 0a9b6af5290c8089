"""A link keeps saying which peer it cannot reach."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from componentbase import virtualtime
from componentbase.tasks import until_one_returns
from etcdlite.consensus.link import Link
from etcdlite.raft.types import NodeId


@pytest.mark.parametrize(
    ("error", "cause"), [(OSError("refused"), "refused"), (TimeoutError(), "no response")]
)
def test_an_unreachable_peer_is_logged_in_every_period(
    error: OSError, cause: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        link = Link(Mock(dial=AsyncMock(side_effect=error)), NodeId(11), ["http://peer:2380"])
        await until_one_returns(link.run(), asyncio.sleep(38))

    virtualtime.run(scenario())
    assert caplog.messages == [f"cannot reach member b at http://peer:2380: {cause}"] * 4
