"""Proposals that get no outcome."""

from __future__ import annotations

import asyncio
import gc
from types import SimpleNamespace

import pytest

from componentbase import virtualtime
from etcdlite.consensus.errors import NoLeader
from etcdlite.pb import internal_pb2
from etcdlite.server import errors
from etcdlite.server.requests import Requests


def test_a_proposal_that_fails_after_its_deadline_logs_no_traceback(caplog):
    async def propose(data, is_done, timeout):
        await asyncio.sleep(timeout + 1)
        raise NoLeader

    async def submit():
        requests = Requests(timeout=5.0, max_request_bytes=1000)
        requests.bind(SimpleNamespace(propose=propose, status=lambda: SimpleNamespace(member_id=1)))
        (outcome,) = await asyncio.gather(
            requests.submit(internal_pb2.InternalRaftRequest()), return_exceptions=True
        )
        return type(outcome)

    assert virtualtime.run(submit()) is errors.NoLeader
    gc.collect()
    assert "RequestTimeout" not in caplog.text


def test_proposals_without_an_outcome_give_their_places_back(monkeypatch):
    monkeypatch.setattr("etcdlite.server.requests.MAX_WAITING", 2)

    async def propose(data, is_done, timeout):
        """The proposal gets lost."""

    async def submit():
        requests = Requests(timeout=5.0, max_request_bytes=1000)
        requests.bind(SimpleNamespace(propose=propose, status=lambda: SimpleNamespace(member_id=1)))
        for _ in range(20):
            with pytest.raises(errors.RequestTimeout):
                await requests.submit(internal_pb2.InternalRaftRequest())

    virtualtime.run(submit())
