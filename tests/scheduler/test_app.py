"""The scheduler's loop runs at once, or only under its lease."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import pytest

from kubeclient.leaderelection import LeaseLost
from scheduler import app
from scheduler.config import Configuration, LeaderElection, default_profile


@pytest.mark.parametrize(("flag", "setting"), [("false", True), ("true", False)])
def test_without_an_election_the_loop_runs_at_once(flag: str, setting: bool) -> None:
    loop, values = AsyncMock(), app.declare_flags().parse([f"--leader-elect={flag}"])
    config = Configuration((default_profile(),), leader_election=LeaderElection(leader_elect=setting))
    asyncio.run(app._schedule(loop, app._elector(AsyncMock(), values, config), config))
    loop.run.assert_awaited_once_with(None)


def test_the_elector_starts_the_loop_and_a_lost_lease_stops_the_scheduler() -> None:
    loop, elector = AsyncMock(), AsyncMock()
    config = Configuration((default_profile(),))
    with pytest.raises(LeaseLost):
        asyncio.run(app._schedule(loop, elector, config))
    loop.run.assert_not_awaited()
    asyncio.run(elector.run.await_args.args[0]())
    loop.run.assert_awaited_once_with(elector.fence)
