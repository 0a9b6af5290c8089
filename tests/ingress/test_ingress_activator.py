"""The activator runs the proxy only while it is needed."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from apimachinery import objects as o
from controllers.ingress import activator, classes, informers
from controllers.ingress.loadbalancers import FALLBACK_SECRET, NAME, NAMESPACE
from controllers.ingress.model import Notice, Ref
from deploy import addons
from kubeclient import resources as r
from kubeclient.rest import RestClient
from tests.controllers.conftest import run
from tests.controllers.world import World
from tests.deploy.addonvalues import VALUES
from tests.ingress import make

WEB = make.ingress("web", ("x", "Prefix", "/", "a"))


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    """The API in memory cannot apply, so an apply replaces the object. Nothing waits for a thread."""
    made, patch = World(), RestClient.patch

    async def applying(client: RestClient, gvr: r.GVR, name: str, body: Any, *rest: Any, **more: Any) -> Any:
        return made.api.put(gvr, body) if more else await patch(client, gvr, name, body, *rest)

    async def at_once(function: Any, *arguments: Any) -> Any:
        return function(*arguments)

    monkeypatch.setattr(RestClient, "patch", applying)
    monkeypatch.setattr(asyncio, "to_thread", at_once)
    return made


def install(world: World, image: str = "one") -> None:
    for obj in addons.load("50-ingress", {**VALUES, "DNS_IMAGE": image}):
        if gvr := {"PodTemplate": r.PODTEMPLATES, "IngressClass": r.INGRESSCLASSES}.get(obj["kind"]):
            world.api.put(gvr, obj)


def started(ctx: Any) -> Any:
    return SimpleNamespace(run=activator.Activator(ctx.client, ctx.recorder(""), ctx.clock).run)


def test_the_proxy_comes_with_the_first_ingress_and_goes_a_while_after_the_last(world: World) -> None:
    def images() -> list[str]:
        return [
            each["spec"]["template"]["spec"]["containers"][1]["image"]
            for each in world.api.all(r.DEPLOYMENTS)
        ]

    async def scenario() -> None:
        install(world)
        world.api.put(r.INGRESSES, make.ingress("lost", ingressClassName="edge"))
        async with world.running(started):
            await world.until(lambda: classes.is_default(world.api.all(r.INGRESSCLASSES)[0]))
            assert (images(), world.events.reasons) == ([], ["ClassNotFound"])
            world.api.put(r.INGRESSES, WEB)
            await world.until(lambda: world.api.all(r.SECRETS))
            assert (images(), list(map(o.key, world.api.all(r.SECRETS)))) == (
                ["one"],
                [f"{NAMESPACE}/{FALLBACK_SECRET}"],
            )
            install(world, "two")
            await world.until(lambda: images() == ["two"])
            world.api.drop(r.INGRESSES, "web", "default")
            await world.pass_time(activator.LINGER - 10, step=10)
            assert images() == ["two"]
            await world.until(lambda: not images())
            assert world.events.reasons == ["ClassNotFound"]

    run(scenario())


def test_without_the_add_on_an_ingress_is_warned_that_nothing_serves_it(world: World) -> None:
    async def scenario() -> None:
        world.api.put(r.INGRESSES, WEB)
        async with world.running(started):
            await world.until(lambda: world.events.reasons)
        assert (world.events.reasons, world.api.all(r.DEPLOYMENTS)) == (["ClassNotFound"], [])

    run(scenario())


@pytest.mark.parametrize("installed", [False, True], ids=["add-on removed", "a Deployment of the user"])
def test_nothing_of_others_is_touched(world: World, installed: bool) -> None:
    async def scenario() -> None:
        if installed:
            install(world)
            world.api.put(r.DEPLOYMENTS, {"metadata": {"name": NAME, "namespace": NAMESPACE}, "spec": {}})
        world.api.put(r.INGRESSCLASSES, make.ingress_class())
        world.api.put(r.INGRESSES, WEB)
        before = world.api.revision
        async with world.running(started):
            await world.pass_time(2 * activator.LINGER, step=30)
        assert world.api.revision == before

    run(scenario())


def test_a_warning_is_repeated_after_a_write_and_before_it_expires_and_is_resolved_once() -> None:
    obj, reasons = {"metadata": {"uid": "1"}}, []
    recorder = informers.NoticeRecorder(
        SimpleNamespace(get=lambda _: obj), SimpleNamespace(event=lambda *event: reasons.append(event[2]))
    )

    def recorded(*notices: Notice) -> list[str]:
        reasons.clear()
        recorder.record(notices)
        return list(reasons)

    notice = Notice(Ref.of(WEB), "Broken", "")
    assert [recorded(notice), recorded(notice)] == [["Broken"], []]
    obj["metadata"]["managedFields"] = [{"time": "1", "subresource": "status"}]
    assert recorded(notice) == []
    obj["metadata"]["managedFields"] = [{"time": "2"}]
    assert recorded(notice) == ["Broken"]
    recorder.expire()
    assert [recorded(notice), recorded(), recorded()] == [["Broken"], ["Resolved"], []]


@pytest.mark.parametrize(
    ("served", "established", "metadata", "version"),
    [
        ({"v1beta1": True, "v1": True}, "True", {}, "v1"),
        ({"v1beta1": True, "v1": False}, "True", {}, "v1beta1"),
        ({"v1alpha2": True}, "True", {}, ""),
        ({"v1": True}, "False", {}, ""),
        ({"v1": True}, "True", {"deletionTimestamp": "2026-01-01T00:00:00Z"}, ""),
    ],
)
def test_a_kind_is_followed_while_its_crd_serves_it(
    served: dict[str, bool], established: str, metadata: dict[str, str], version: str
) -> None:
    spec = {"versions": [{"name": name, "served": value} for name, value in served.items()]}
    spec["group"] = informers.GATEWAYS.group
    status = {"conditions": [{"type": "Established", "status": established}]}
    assert informers.served_version({"metadata": metadata, "spec": spec, "status": status}) == version
