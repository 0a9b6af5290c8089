"""One kubelet's bad response, or one Node's bad address, costs only that node its metrics."""

from __future__ import annotations

import asyncio
import ssl

import pytest

from componentbase import virtualtime
from metricsserver.scraper import Kubelets, ScrapeFailed, Scraper
from metricsserver.storage import Storage


@pytest.mark.parametrize("place", ["cpu", "memory", "time"])
@pytest.mark.parametrize("text", ["NaN", "+Inf", "-1", "1e308", "9" * 400, "many"], ids=lambda text: text[:5])
def test_a_sample_that_is_no_usage(place: str, text: str, caplog: pytest.LogCaptureFixture) -> None:
    store, clock = Storage(), virtualtime.VirtualClock()
    nodes = [{"metadata": {"name": name}} for name in ("bad", "good")]

    async def fetch(address: str, _path: str) -> str:
        values = {"cpu": 1, "memory": 1, "time": int(clock.now() * 1000)}
        lines = "node_cpu_usage_seconds_total {cpu} {time}\nnode_memory_working_set_bytes {memory} {time}\n"
        return lines.format_map({**values, place: text} if address == "bad" else values)

    async def scenario() -> None:
        scraper = Scraper(lambda: nodes, lambda node: node["metadata"]["name"], fetch, store, clock)
        for _ in range(2):
            await scraper.round()
            await asyncio.sleep(15)

    virtualtime.run(scenario(), clock)
    assert store.ready and store.node("good") and not store.node("bad")
    assert not any(record.exc_info for record in caplog.records)


@pytest.mark.parametrize("address", ["[a:b]:10250", "127.0.0.999:10250"])
def test_an_address_that_makes_no_url(address: str) -> None:
    kubelets = Kubelets(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), 1.0)
    with pytest.raises(ScrapeFailed, match="Invalid"):
        asyncio.run(kubelets.fetch(address, "/metrics/resource"))
