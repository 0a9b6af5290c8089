"""How long reads and watches last."""

from __future__ import annotations

import asyncio
import time
from unittest.mock import AsyncMock

import pytest

from apiserver.storage import transform
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import TimedOut, Unavailable
from componentbase import virtualtime
from etcdlite import client as etcd
from tests.apiserver.harness import Harness, harness, run
from tests.apiserver.storage.memory import MemoryStore

NAMESPACE = "/api/v1/namespaces/default"


@pytest.mark.parametrize(
    ("failure", "outage", "code", "waited"),
    [(TimedOut, 20, 200, 20), (TimedOut, 99, 504, 60), (Unavailable, 20, 503, 5)],
)
def test_a_read_waits_for_a_slow_etcd(
    monkeypatch: pytest.MonkeyPatch, failure: type[Unavailable], outage: int, code: int, waited: int
) -> None:
    store = MemoryStore()

    async def scenario() -> None:
        async with harness(store=store, http="") as api:
            began = time.monotonic()

            async def current_revision() -> int:
                if time.monotonic() < began + outage - 1:
                    await asyncio.sleep(5)
                    raise failure("no member responded")
                return store.revision

            monkeypatch.setattr(store, "current_revision", current_revision)
            assert (await api.call("GET", NAMESPACE)).status_code == code
            assert time.monotonic() - began == pytest.approx(waited, abs=1)

    virtualtime.run(scenario())


@pytest.mark.parametrize(
    ("failure", "expected"), [(etcd.TimedOut, TimedOut), (etcd.Unavailable, Unavailable)]
)
def test_a_slow_etcd_is_told_from_one_that_is_down(
    failure: type[Exception], expected: type[Unavailable]
) -> None:
    client = AsyncMock()
    client.range.side_effect = failure("no member responded")
    with pytest.raises(Unavailable) as raised:
        asyncio.run(EtcdStore(client, lambda key: transform.PLAIN).current_revision())
    assert raised.type is expected


def test_a_watch_ends_after_the_least_timeout() -> None:
    async def scenario() -> None:
        async with harness("--min-request-timeout=20", store=MemoryStore(), http="") as api:
            began = time.monotonic()
            await api.call("GET", f"{NAMESPACE}/pods?watch=true")
            assert 20 <= time.monotonic() - began <= 41

    virtualtime.run(scenario())


def test_the_refusal_of_a_future_version_names_it() -> None:
    async def test(api: Harness) -> None:
        response = await api.call(
            "GET", f"{NAMESPACE}/pods?resourceVersionMatch=Exact&resourceVersion=987654321"
        )
        assert "Too large resource version: 987654321, current: " in response.text

    run(test)
