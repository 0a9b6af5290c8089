"""LimitRanger and ResourceQuota: amounts at, below and above a limit."""

from __future__ import annotations

import asyncio
import copy
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.scheme import Scheme
from apiserver.admission import resourcequota
from apiserver.admission.limitranger import ANNOTATION, LimitRanger
from apiserver.admission.resourcequota import Counted, Insufficient, Moment, ResourceQuota, charge, parsed
from apiserver.kinds import SCHEME
from tests.apiserver.admission.bench import admit, call, context, named, spec

CLAIMS = "persistentvolumeclaims"


def pod(request: str = "", limit: str = "", **more: Any) -> Object:
    resources = {
        part: {"cpu": amount} for part, amount in (("requests", request), ("limits", limit)) if amount
    }
    return spec(containers=[{"name": "c", "resources": resources}], **more)


def claim(size: str) -> Object:
    return spec(resources={"requests": {"storage": size}})


def ranger(*items: Object) -> LimitRanger:
    return LimitRanger(context(limitranges=[spec(limits=items)]))


@pytest.mark.parametrize("kind", ["Container", "Pod"])
@pytest.mark.parametrize(
    ("bound", "given", "refusal"),
    [
        ("min", pod("2", "2"), ""),
        ("min", pod("2"), ""),
        ("min", pod(), "No request is specified"),
        ("min", pod("1"), "but request is 1"),
        ("min", pod("2", "1"), "but limit is 1"),
        ("max", pod("2", "2"), ""),
        ("max", pod("", "2"), ""),
        ("max", pod("2"), "No limit is specified"),
        ("max", pod("2", "3"), "but limit is 3"),
        ("max", pod("3", "2"), "but request is 3"),
        ("maxLimitRequestRatio", pod("1", "2"), ""),
        ("maxLimitRequestRatio", pod("1", "2001m"), "ratio is 2.001000"),
        ("maxLimitRequestRatio", pod("", "1"), "request is 0"),
        ("maxLimitRequestRatio", pod("0", "1"), "request is 0"),
        ("maxLimitRequestRatio", pod("1"), "limit is 0"),
        ("maxLimitRequestRatio", pod("1", "0"), "limit is 0"),
    ],
)
def test_a_bound_of_two(kind: str, bound: str, given: Object, refusal: str) -> None:
    assert admit(ranger({"type": kind, bound: {"cpu": "2"}}), call("pods", given), refusal) == given


@pytest.mark.parametrize(
    ("made", "refusal"),
    [
        (call(CLAIMS, claim("2")), ""),
        (call(CLAIMS, claim("3"), claim("2")), "forbidden: maximum storage usage per PersistentVolumeClaim"),
        (
            call(CLAIMS, claim("3"), claim("3") | named("ns/x", {"deletionTimestamp": "t"})),
            "",
        ),  # its finalizer goes
        (call(CLAIMS, None, claim("3")), ""),
        (call("pods", pod("1")), ""),
        (call("pods", pod()), "forbidden: [minimum cpu usage per Pod"),
        (call("pods", spec(containers=pod("1")["spec"]["containers"] * 3)), ""),
    ],
)
def test_each_item_is_for_its_own_type(made: Any, refusal: str) -> None:
    storage = {"type": "PersistentVolumeClaim", "min": {"storage": "1"}, "max": {"storage": "2"}}
    admit(
        ranger(storage, *({"type": kind, "min": {"cpu": "1"}} for kind in ("Pod", "Container"))),
        made,
        refusal,
    )


def test_defaults_are_for_the_containers_of_new_pods() -> None:
    plugin = ranger({"type": "Container", "default": {"cpu": "2"}}, {"type": "Pod", "default": {"cpu": "9"}})
    made = admit(plugin, call("pods", pod()))
    assert made["spec"] == pod("", "2")["spec"]
    assert o.annotations_of(made) == {ANNOTATION: "LimitRanger plugin set: cpu limit for container c"}
    assert admit(plugin, call("pods/resize", pod(), pod())) == pod()


def quota(name: str, used: str | None, **more: Any) -> Object:
    status = {"used": {name: used}} if used else {}
    return named("ns/q", {"resourceVersion": "7"}, spec={"hard": {name: "2"}, **more}, status=status)


@pytest.mark.parametrize(
    ("recorded", "count", "expected"),
    [
        ("1", None, "2"),
        ("2", None, "count again"),
        (None, None, "count again"),
        (None, ("7", "1", False), "2"),
        (None, ("6", "1", True), "count again"),
        ("2", ("7", "0", False), "count again"),
        ("2", ("7", "0", True), "1"),
        ("2", ("7", "2", False), "refuse"),
        ("2", ("6", "2", True), "count again"),
    ],
)
def test_when_a_count_replaces_the_record(recorded: str, count: Any, expected: str) -> None:
    counted = count and Counted(count[0], parsed({"pods": count[1]}), count[2])
    try:
        found = charge(quota("pods", recorded), call("pods", pod()), counted, Moment(0))["status"]["used"][
            "pods"
        ]
    except Insufficient as error:
        found = "count again" if error.may_drift else "refuse"
    assert found == expected


def test_a_charge_leaves_other_resources_alone_even_above_their_limit() -> None:
    stored = quota("pods", "1")
    stored["spec"]["hard"]["secrets"], stored["status"]["used"]["secrets"] = "2", "3"
    assert charge(stored, call("pods", pod()), None, Moment(0))["status"]["used"] == {
        "pods": "2",
        "secrets": "3",
    }


def charged(stored: Object, made: Any, refusal: str, **cached: list[Object]) -> list[str]:
    """The amounts that are written to the quota."""
    written: list[str] = []

    async def update(_: Any, change: Any) -> None:
        written.extend((await change(copy.deepcopy(stored)))["status"]["used"].values())

    (cluster := context(resourcequotas=[stored], **cached)).registry.update = update
    admit(ResourceQuota(cluster), made, refusal)
    return written


@pytest.mark.parametrize(
    ("stored", "made", "written", "refusal"),
    [
        (quota("cpu", "1"), call("pods/resize", pod("2"), pod("1")), ["2"], ""),
        (quota("cpu", "3"), call("pods/resize", pod("3"), pod("3")), [], ""),
        (quota("cpu", "3"), call("pods", pod("0")), [], ""),  # it adds nothing to a quota that was lowered
        (quota("cpu", "1"), call("pods/status", pod("2"), pod("1")), [], ""),
        (quota("cpu", "1"), call("pods", None, pod("1")), [], ""),
        (quota("cpu", "1"), call("pods", pod(), pod()), [], ""),
        (quota("cpu", "1"), call("pods", pod()), [], "must specify cpu for: c"),
        (quota("cpu", "1"), call("pods", pod(initContainers=[{"name": "a"}])), [], "cpu for: a,c"),
        (quota("limits.cpu", "1"), call("pods", pod("1")), [], "must specify limits.cpu for: c"),
        (quota("cpu", "1"), call("pods", pod(resources={"requests": {"cpu": "1"}})), ["2"], ""),
        (quota("cpu", "1", scopes=["Terminating"]), call("pods", pod()), [], ""),
        (quota("pods", "1", scopes=["Terminating"]), call("pods", pod()), [], ""),
        (quota("cpu", "1"), call("jobs", pod()), [], ""),
        (quota("secrets", "1"), call("secrets", spec()), ["2"], ""),
        (quota("endpoints", "1"), call("endpoints", spec()), [], ""),
    ],
)
def test_what_is_charged(stored: Object, made: Any, written: list[str], refusal: str) -> None:
    assert charged(stored, made, refusal) == written


@pytest.mark.parametrize(
    ("name", "resource", "one"),
    [
        ("requests.cpu", "pods", pod("1")),
        (
            "ephemeral-storage",
            "pods",
            spec(containers=[{"resources": {"requests": {"ephemeral-storage": "1"}}}]),
        ),
        ("requests.storage", CLAIMS, claim("1")),
        (
            "ephemeral.storageclass.storage.k8s.io/requests.storage",
            CLAIMS,
            spec(**claim("1")["spec"], storageClassName="ephemeral"),
        ),
        (
            "requests.x.dev/storage",
            "pods",
            spec(containers=[{"resources": {"requests": {"x.dev/storage": "1"}}}]),
        ),
        ("services.loadbalancers", "services", spec(type="LoadBalancer")),
        ("count/jobs.batch", "jobs", spec()),
        ("count/csistoragecapacities.storage.k8s.io", "csistoragecapacities", spec()),
        (
            "gpu.deviceclass.resource.k8s.io/devices",
            "resourceclaims",
            spec(devices={"requests": [{"exactly": {"deviceClassName": "gpu", "count": 1}}]}),
        ),
    ],
)
def test_a_full_quota_counts_the_right_kind_again(
    name: str, resource: str, one: Object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resourcequota, "SETTLE_SECONDS", 0)
    assert charged(quota(name, "2"), call(resource, one), "", **{resource: [one]}) == ["2"]
    charged(quota(name, "2"), call(resource, one), "exceeded quota", **{resource: [one, one | named("ns/y")]})


@pytest.mark.parametrize(
    ("error", "tries", "refusal"),
    [
        (errors.not_found("", "", ""), 1, ""),
        (errors.internal_error("down"), 1, "down"),
        (Insufficient(errors.bad_request("full"), "7", None, may_drift=False), 1, "full"),
        (Insufficient(errors.bad_request("full"), "7", None, may_drift=True), resourcequota.COUNTS, "full"),
    ],
)
def test_a_charge_that_keeps_failing(error: Exception, tries: int, refusal: str) -> None:
    (cluster := context(resourcequotas=[quota("pods", "2")])).registry.update = AsyncMock(side_effect=error)
    admit(ResourceQuota(cluster), call("pods", pod()), refusal)
    assert cluster.registry.update.call_count == tries


def test_nothing_is_charged_if_quotas_are_not_served() -> None:
    scheme = Scheme(kind for kind in SCHEME if kind.resource != "resourcequotas")
    cluster = replace(context(resourcequotas=[quota("pods", "2")]), scheme=scheme)
    cluster.registry.update = AsyncMock()
    asyncio.run(ResourceQuota(cluster).validate(call("pods", pod())))
    cluster.registry.update.assert_not_called()
