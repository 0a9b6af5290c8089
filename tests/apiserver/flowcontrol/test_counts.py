"""The metrics of dispatched and executing requests."""

from __future__ import annotations

import asyncio

from prometheus_client import REGISTRY

from apiserver.flowcontrol import defaults
from apiserver.flowcontrol.flow import FlowControl
from apiserver.request.info import parse
from apiserver.request.user import service_account


def test_a_request_counts_also_across_a_new_configuration() -> None:
    flow, user, info = FlowControl(), service_account("a", "b"), parse("GET", "/api/v1/pods", b"")
    place = flow.place(user, info)

    def scraped() -> list[float]:
        labels = {"flow_schema": place.schema.name, "priority_level": place.level.name}
        names = ("dispatched_requests_total", "current_executing_requests")
        return [REGISTRY.get_sample_value(f"apiserver_flowcontrol_{name}", labels) or 0 for name in names]

    dispatched, executing = scraped()
    ticket = asyncio.run(flow.start(place, user, info))
    flow.configure(defaults.SCHEMAS, defaults.LEVELS)
    flow.place(user, info)
    assert scraped() == [dispatched + 1, executing + 1]
    flow.finish(place, ticket)
    assert scraped() == [dispatched + 1, executing]
