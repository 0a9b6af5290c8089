"""Automatic APIServices for local groups, their validation, and the order of groups in discovery."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from apimachinery.objects import Object
from apiserver.aggregation import local
from apiserver.aggregation.controller import Aggregator
from apiserver.aggregation.documents import Documents
from tests.apiserver.aggregation.apiservices import SERVICES, api_service, eventually
from tests.apiserver.extensions.crds import CRDS, define
from tests.apiserver.harness import Harness, run


def names_of(listed: Object) -> set[str]:
    return {item["metadata"]["name"] for item in listed["items"]}


def test_what_this_server_serves_is_registered() -> None:
    async def body(api: Harness) -> None:
        async def registered() -> Any:
            listed = await api.ok("GET", SERVICES)
            return listed if {"v1.", "v1.apps", "v2.autoscaling"} <= names_of(listed) else None

        listed = await eventually(registered)
        assert "v1.apiregistration.k8s.io" not in names_of(listed)
        apps = next(item for item in listed["items"] if item["metadata"]["name"] == "v1.apps")
        assert apps["metadata"]["labels"] == {local.MANAGED: "onstart"}
        assert apps["spec"]["groupPriorityMinimum"] == 17800 and apps["spec"]["versionPriority"] == 15
        condition = apps["status"]["conditions"][0]
        assert (condition["type"], condition["status"], condition["reason"]) == ("Available", "True", "Local")
        table = await api.ok(
            "GET", f"{SERVICES}/v1.apps", headers={"accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
        )
        assert table["rows"][0]["cells"][:3] == ["v1.apps", "Local", "True"]

    run(body)


def test_custom_resources_are_registered_as_long_as_they_are_served() -> None:
    async def body(api: Harness) -> None:
        await define(api)
        path = f"{SERVICES}/v1.stable.example.com"

        async def there() -> bool:
            return (await api.call("GET", path)).status_code == 200

        async def gone() -> bool:
            return not await there()

        await eventually(there)
        await api.ok("DELETE", path)  # somebody takes it away: it is made again
        await eventually(there)
        await api.ok("DELETE", f"{CRDS}/widgets.stable.example.com")
        await eventually(gone)

    run(body)


def test_discovery_is_in_the_order_of_priorities() -> None:
    async def body(api: Harness) -> None:
        groups = [group["name"] for group in (await api.ok("GET", "/apis"))["groups"]]
        assert groups[:3] == ["apiregistration.k8s.io", "apps", "events.k8s.io"]
        assert groups[-4:-1] == ["discovery.k8s.io", "resource.k8s.io", "flowcontrol.apiserver.k8s.io"]
        assert groups[-1] == "storagemigration.k8s.io"
        scaling = await api.ok("GET", "/apis/autoscaling")
        assert [version["version"] for version in scaling["versions"]] == ["v2", "v1"]

    run(body)


def test_resources_are_listed_by_name() -> None:
    async def body(api: Harness) -> None:
        await define(api)
        names = [item["name"] for item in (await api.ok("GET", "/api/v1"))["resources"]]
        assert names == sorted(names) and names[:2] == ["bindings", "componentstatuses"]
        headers = {"accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}
        groups = (await api.ok("GET", "/apis", headers=headers))["items"]
        found = {group["metadata"]["name"]: group["versions"][0]["resources"] for group in groups}
        apps = {item["resource"]: item for item in found["apps"]}
        assert [*apps] == sorted(apps) and len(apps) == 5
        # The group and version of a response are named where they are others than those of the request.
        deployments = apps["deployments"]
        assert deployments["responseKind"] == {"group": "", "version": "", "kind": "Deployment"}
        scale = {"group": "autoscaling", "version": "v1", "kind": "Scale"}
        assert [item["responseKind"] for item in deployments["subresources"]] == [
            scale,
            deployments["responseKind"],
        ]
        custom = {"group": "stable.example.com", "version": "v1", "kind": "Widget"}
        assert found["stable.example.com"][0]["responseKind"] == custom

    run(body)


def test_order_is_by_rank_then_name_then_version() -> None:
    found = [("b.io", "v1"), ("a.io", "v1beta1"), ("a.io", "v2"), ("apps", "v1"), ("z.io", "v1")]
    ranks = {("z.io", "v1"): local.Rank(1001, 5), ("a.io", "v1beta1"): local.Rank(900, 200)}
    assert local.ordered(found, ranks) == {
        "apps": ["v1"],
        "z.io": ["v1"],
        "a.io": ["v1beta1", "v2"],
        "b.io": ["v1"],
    }


@pytest.mark.parametrize(
    ("change", "field", "message"),
    [
        ({"groupPriorityMinimum": 0}, "spec.groupPriorityMinimum", "positive and less than 20000"),
        ({"versionPriority": 1001}, "spec.versionPriority", "positive and less than 1000"),
        ({"version": "V1"}, "spec.version", "a DNS-1035 label"),
        ({"group": "Sample"}, "spec.group", "RFC 1123 subdomain"),
        ({"service": {"namespace": "", "name": "x"}}, "spec.service.namespace", "Required"),
        ({"service": {"namespace": "d", "name": "x", "port": 70000}}, "spec.service.port", "between 1 and"),
        ({"service": None, "caBundle": "AAAA"}, "spec.caBundle", "local APIServices may not have"),
        ({"service": None, "insecureSkipTLSVerify": True}, "spec.insecureSkipTLSVerify", "local APIServices"),
        (
            {"caBundle": "AAAA", "insecureSkipTLSVerify": True},
            "spec.insecureSkipTLSVerify",
            "may not be true",
        ),
    ],
)
def test_rules(change: Object, field: str, message: str) -> None:
    async def body(api: Harness) -> None:
        sent = api_service()
        sent["spec"].update(change)
        if change.get("service", {}) is None:
            del sent["spec"]["service"]
        status = await api.fails(422, "Invalid", "POST", SERVICES, sent)
        causes = {cause["field"]: cause["message"] for cause in status["details"]["causes"]}
        assert message in causes[field]

    run(body)


def test_the_name_has_version_and_group() -> None:
    async def body(api: Harness) -> None:
        sent = api_service()
        sent["metadata"]["name"] = "v1.other"
        status = await api.fails(422, "Invalid", "POST", SERVICES, sent)
        assert 'must be `spec.version+"."+spec.group`' in status["message"]

    run(body)


def test_a_new_apiservice_of_the_same_name_inherits_no_discovery(monkeypatch: pytest.MonkeyPatch) -> None:
    started: asyncio.Queue[Aggregator] = asyncio.Queue()

    async def without_passes(aggregator: Aggregator) -> None:
        """The test makes the passes, so none falls between the deletion and the creation."""
        started.put_nowait(aggregator)
        await asyncio.Event().wait()

    monkeypatch.setattr(Aggregator, "run", without_passes)
    monkeypatch.setattr(Aggregator, "_start_check_if_due", lambda *_: None)

    async def body(api: Harness) -> None:
        aggregator, version = await started.get(), ("sample.example.com", "v1")

        async def documents_after_a_pass() -> Documents:
            await api.ok("GET", SERVICES)  # waits for the cache
            await aggregator._follow()
            return aggregator.versions()[version]

        await api.ok("POST", SERVICES, api_service("v1"))
        assert await documents_after_a_pass() == Documents()
        learned = aggregator._extensions[version].documents = Documents([], "/openapi", {})
        assert await documents_after_a_pass() is learned
        await api.ok("DELETE", f"{SERVICES}/v1.sample.example.com")
        await api.ok("POST", SERVICES, api_service("v1"))
        assert await documents_after_a_pass() == Documents()

    run(body, first_start=True)
