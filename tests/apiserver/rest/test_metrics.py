"""Metrics and the log of requests. tests/real/test_metrics.py compares the counters with kube-apiserver's."""

from __future__ import annotations

import asyncio
import logging

import pytest

from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.registry.webhookresponses import Unusable
from apiserver.request.info import parse
from apiserver.request.message import Request
from apiserver.rest import metrics
from componentbase import series
from kubeclient.transport import Target
from tests.apiserver.harness import CONFIG_MAPS, PODS, Harness, config_map, run
from tests.support.ports import free_port
from tests.support.scraping import scraped_sum


def counted(resource: str, verb: str, code: str) -> int:
    matching = [
        count
        for labels, count in metrics.REQUESTS.series.items()
        if (labels[0], labels[3], labels[-1]) == (verb, resource, code)
    ]
    return sum(count.value for count in matching)


def finished(path: str, status: int, **state: bool) -> Request:
    return Request({"method": "GET"}, None, parse("GET", path, b""), {}, status=status, **state)


def test_only_served_resources_get_series() -> None:
    async def body(api: Harness) -> None:
        before = counted("configmaps", "GET", "404")
        await api.call("GET", f"{CONFIG_MAPS}/absent")
        known = set(metrics.REQUESTS.series)
        for path in ("/api/v1/nonsense", "/nonsense", f"{PODS}/a/nonsense", "/healthz/nonsense"):
            await api.call("GET", path)
            await api.call("GET", path, user="nobody")
        assert set(metrics.REQUESTS.series) == known
        assert counted("configmaps", "GET", "404") == before + 1

    run(body)


def test_a_dropped_request_is_named_only_if_its_resource_is_served() -> None:
    recorder = metrics.RequestMetrics()
    nameless = counted("", "LIST", "429")
    dropped = finished("/api/v1/meterlings", 429, terminated=True)
    for request in (dropped, finished("/api/v1/meterlings", 200, routed=True), dropped):
        recorder.record(request, 0.1, 0)
    assert (counted("", "LIST", "429"), counted("meterlings", "LIST", "429")) == (nameless + 1, 1)
    (family,) = metrics.TERMINATIONS.collect()
    assert [sample.value for sample in family.samples if sample.labels["resource"] == "meterlings"] == [1]


def test_the_sli_leaves_out_webhooks_and_queues() -> None:
    metrics.RequestMetrics().record(finished("/api/v1/slowlings", 200, routed=True), 3.0, 2.0)
    labels = ("LIST", "", "v1", "slowlings", "", "cluster", "apiserver")
    assert (metrics.DURATION.series[*labels, ""].total, metrics.SLI_DURATION.series[labels].total) == (3, 1)


def test_a_bound_belongs_to_its_bucket() -> None:
    distribution = series.Distribution((1.0, 2.0))
    for value in (0, 1, 1.5, 2, 9):
        distribution.observe(value)
    assert (distribution.counts, distribution.total) == ([2, 2, 1], 13.5)


def test_a_burst_is_remembered_for_a_second() -> None:
    mark = metrics.HighWaterMark()
    mark.running = 3
    mark.finish_one(10.5)
    mark.finish_one(10.6)
    assert [mark.read(now) for now in (10.7, 11.9, 12.0)] == [3, 3, 1]


def test_requests_are_logged_without_secrets(caplog: pytest.LogCaptureFixture) -> None:
    async def body(api: Harness) -> None:
        secret = {"authorization": "Bearer hidden"}
        await api.ok("POST", f"{CONFIG_MAPS}?fieldManager=me", config_map("a", key="hidden"), headers=secret)
        await api.call("POST", f"{PODS}/a/exec?command=hidden", user="nobody")

    caplog.set_level(logging.DEBUG, "apiserver.httplog")
    run(body)
    records = [vars(record) for record in caplog.records if record.name == "apiserver.httplog"]
    assert [(record["msg"], record.get("verb"), record["URI"], record.get("resp")) for record in records] == [
        ("HTTP", "POST", f"{CONFIG_MAPS}?fieldManager=me", 201),
        ("Forbidden", None, f"{PODS}/a/exec", None),
        ("HTTP", "CONNECT", f"{PODS}/a/exec", 403),
    ]
    assert "hidden" not in str(records)


def test_a_scrape_has_the_version_and_the_stored_objects() -> None:
    async def body(api: Harness) -> None:
        text = (await api.call("GET", "/metrics")).text
        assert f'git_version="{(await api.ok("GET", "/version"))["gitVersion"]}"' in text
        assert 'apiserver_resource_objects{group="",resource="namespaces"} 4' in text

    run(body)


def test_whole_numbers_have_no_decimal_point() -> None:
    async def body(api: Harness) -> None:
        lines = (await api.call("GET", "/metrics")).text.splitlines()
        assert 'apiserver_resource_objects{group="",resource="namespaces"} 4' in lines

    run(body)


def test_a_new_crd_passes_a_work_queue() -> None:
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": {"type": "object"}},
    }
    spec = {
        "group": "a.example",
        "scope": "Cluster",
        "names": {"plural": "cats", "kind": "Cat"},
        "versions": [version],
    }

    async def body(api: Harness) -> None:
        before = scraped_sum("workqueue_work_duration_seconds_count", name="crdEstablishing")
        crd = {"metadata": {"name": "cats.a.example"}, "spec": spec}
        await api.ok("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd)
        await api.call("GET", "/apis/a.example/v1/cats")  # waits for the controller
        assert scraped_sum("workqueue_work_duration_seconds_count", name="crdEstablishing") > before

    run(body)


def test_the_call_of_a_webhook_is_a_request_of_a_client() -> None:
    host = f"127.0.0.1:{free_port()}"
    with pytest.raises(Unusable):
        asyncio.run(WebhookConnections().post(Target(f"http://{host}/review"), b"{}", seconds=60, limit=100))
    assert scraped_sum("rest_client_requests_total", code="<error>", method="POST", host=host) == 1
