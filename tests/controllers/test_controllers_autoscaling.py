"""HorizontalPodAutoscaler: tables of computed replicas, then the loop with and without a metrics API."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import features
from controllers.autoscaling import HorizontalPodAutoscalerController, calculator
from controllers.autoscaling import behavior as hb
from controllers.autoscaling.calculator import Groups, NoMetric, Samples, Tuning
from controllers.autoscaling.metrics import MetricsClient, samples_of
from kubeclient.resources import DEPLOYMENTS, HORIZONTALPODAUTOSCALERS, PODS
from tests.controllers import make
from tests.controllers.bench import Bench
from tests.controllers.conftest import run
from tests.controllers.world import World
from tests.support.fakeapi.api import FakeApi
from tests.support.fakeapi.server import Call

NOW = o.parse_time(make.START) + 1000
FULL = dict.fromkeys((f"p{n}" for n in range(10)), 1000)


@pytest.mark.parametrize(
    ("why", "current", "ready", "unready", "missing", "wanted"),
    [
        ("on target", 3, [500, 500, 500], 0, 0, 3),
        ("within tolerance", 3, [540, 540, 540], 0, 0, 3),
        ("twice the load", 3, [1000, 1000, 1000], 0, 0, 6),
        ("half the load", 4, [250] * 4, 0, 0, 2),
        ("unready pods are idle", 3, [1000, 1000], 1, 0, 4),
        ("and may cancel a step up", 4, [700, 700], 2, 0, 4),
        ("missing pods are idle on the way up", 3, [1000, 1000], 0, 1, 4),
        ("and busy on the way down", 4, [100, 100], 0, 2, 4),
        ("and not guessed exactly on target", 4, [500, 500], 0, 2, 4),
        ("unready ones do not matter on the way down", 3, [100, 100], 1, 0, 1),
    ],
)
def test_replicas(why: str, current: int, ready: list[int], unready: int, missing: int, wanted: int) -> None:
    names = [f"p{n}" for n in range(len(ready) + unready + missing)]
    groups = Groups(
        tuple(names[: len(ready)]),
        tuple(names[len(ready) : len(ready) + unready]),
        tuple(names[len(ready) + unready :]),
        (),
    )
    samples = dict(zip(names, ready, strict=False))
    assert calculator.replicas_for(current, groups, samples, 50.0, FULL, Tuning()) == wanted


@pytest.mark.parametrize(("load", "wanted"), [(520, 11), (505, 10), (400, 10), (300, 6)])
def test_an_autoscaler_has_tolerances_of_its_own(load: int, wanted: int) -> None:
    tuning = Tuning().of({"scaleUp": {"tolerance": "20m"}, "scaleDown": {"tolerance": "0.3"}})
    groups, samples = Groups(tuple(FULL), (), (), ()), dict.fromkeys(FULL, load)
    assert calculator.replicas_for(10, groups, samples, 50.0, FULL, tuning) == wanted


@pytest.mark.parametrize(
    ("target", "usage", "wanted", "current"),
    [
        ({"averageValue": "10"}, 30_000, 3, {"averageValue": "15"}),
        ({"averageValue": "10"}, 22_000, 2, {"averageValue": "11"}),
        ({"averageValue": "10"}, 22_001, 3, {"averageValue": "11001m"}),
        ({"value": "10"}, 30_000, 3, {"value": "30"}),  # one of the two pods is ready
        ({"value": "10"}, 9_000, 2, {"value": "9"}),
    ],
)
def test_object_and_external_metrics(target: Object, usage: int, wanted: int, current: Object) -> None:
    scale = {"spec": {"replicas": 2}, "status": {"replicas": 2}}
    pods = [make.pod("a"), make.pod("b", ready=False)]
    assert calculator.in_total(target, usage, pods, scale, Tuning()) == (wanted, current)


def test_average_values_need_no_requests() -> None:
    groups = Groups(("p0", "p1"), (), (), ())
    samples = {"p0": 300_000, "p1": 100_000}
    assert calculator.replicas_for(2, groups, samples, 100_000.0, None, Tuning()) == 4


def test_pods_are_sorted_by_what_their_sample_is_worth() -> None:
    pods = [
        make.pod("ok"),
        make.pod("new", phase="Pending"),
        make.pod("none"),
        make.pod("bad", phase="Failed"),
    ]
    for pod in pods:
        pod["status"]["startTime"] = make.START
    young = make.pod("young", ready=False)
    young["status"]["startTime"] = o.format_time(NOW - 10)
    samples = Samples(dict.fromkeys(("ok", "new", "bad", "young"), 1))
    groups = calculator.group([*pods, young], samples, "cpu", Tuning(), NOW)
    assert groups == Groups(("ok",), ("new", "young"), ("none",), ("bad",))


@pytest.mark.parametrize(
    ("age", "window_began", "counts"),
    [(100, -10, False), (100, 10, True), (400, -10, True)],  # seconds; the window's beginning after readiness
)
def test_the_work_of_starting_is_no_load(age: float, window_began: float, counts: bool) -> None:
    ready_at = NOW - 20
    pod = make.pod("p", since=o.format_time(ready_at))
    pod["status"]["startTime"] = o.format_time(NOW - age)
    samples = Samples({"p": 900}, {"p": ready_at + window_began})
    groups = calculator.group([pod], samples, "cpu", Tuning(), NOW)
    assert (groups.ready == ("p",)) is counts and (groups.unready == ("p",)) is not counts


def test_a_missing_request_is_named() -> None:
    pod = {"metadata": make.meta("p"), "spec": {"containers": [{"name": "c", "resources": {}}]}}
    with pytest.raises(NoMetric, match="missing request for cpu in container c of Pod p"):
        calculator.requests_of([pod], "cpu")


def test_samples_are_sums_over_containers() -> None:
    entry = {"metadata": {"name": "p"}, "containers": [usage("a", "250m"), usage("b", "1")]}
    half = {"metadata": {"name": "q"}, "containers": [usage("a", "1"), {"name": "b", "usage": {}}]}
    assert samples_of([entry, half], "cpu") == Samples({"p": 1250})
    assert samples_of([entry, half], "cpu", "a") == Samples({"p": 250, "q": 1000})
    dated = {**entry, "timestamp": o.format_time(NOW), "window": "15.5s"}
    assert samples_of([dated], "cpu").since == {"p": NOW - 15.5}


def usage(name: str, cpu: str) -> Object:
    return {"name": name, "usage": {"cpu": cpu}}


# -- behaviour -----------------------------------------------------------------------------------------------


def scaler(least: int = 1, most: int = 20, **spec: Any) -> Object:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    metric = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    return {
        "metadata": make.meta("hpa", generation=1),
        "spec": {
            "minReplicas": least,
            "maxReplicas": most,
            "scaleTargetRef": target,
            "metrics": [{"type": "Resource", "resource": metric}],
            **spec,
        },
        "status": {},
    }


def rule(kind: str, value: int, seconds: int = 60, **extra: Any) -> Object:
    return {"policies": [{"type": kind, "value": value, "periodSeconds": seconds}], **extra}


NONE = hb.History()


@pytest.mark.parametrize(
    ("behavior", "current", "desired", "history", "replicas", "reason"),
    [
        ({}, 2, 5, NONE, 5, "DesiredWithinRange"),
        ({}, 2, 9, NONE, 6, "ScaleUpLimit"),  # four pods or double, whichever is more
        (None, 2, 9, NONE, 4, "ScaleUpLimit"),  # without `behavior`: double, or up to four pods
        (None, 3, 9, NONE, 6, "ScaleUpLimit"),
        (None, 2, 3, hb.History([hb.Mark(NOW - 5, 4)]), 4, "DesiredWithinRange"),
        ({}, 10, 30, NONE, 20, "TooManyReplicas"),
        ({}, 5, 1, NONE, 1, "DesiredWithinRange"),
        ({}, 5, 0, NONE, 1, "TooFewReplicas"),
        ({}, 5, 1, hb.History([hb.Mark(NOW - 100, 4)]), 4, "DesiredWithinRange"),
        ({}, 5, 1, hb.History([hb.Mark(NOW - 301, 4)]), 1, "DesiredWithinRange"),
        ({"scaleUp": rule("Pods", 1)}, 2, 9, NONE, 3, "ScaleUpLimit"),
        ({"scaleUp": rule("Pods", 2)}, 3, 9, hb.History(raised=[hb.Mark(NOW - 30, 1)]), 4, "ScaleUpLimit"),
        ({"scaleUp": {"selectPolicy": "Disabled"}}, 3, 9, NONE, 3, "ScaleUpLimit"),
        ({"scaleDown": rule("Percent", 10)}, 10, 1, NONE, 9, "ScaleDownLimit"),
        ({"scaleDown": rule("Pods", 2)}, 10, 1, hb.History(lowered=[hb.Mark(NOW - 5, 1)]), 9,
         "ScaleDownLimit"),
        ({"scaleUp": {"stabilizationWindowSeconds": 60}}, 2, 5, hb.History([hb.Mark(NOW - 5, 3)]), 3,
         "DesiredWithinRange"),
    ],
)  # fmt: skip
def test_limits(
    behavior: Object | None, current: int, desired: int, history: hb.History, replicas: int, reason: str
) -> None:
    found = hb.compute(scaler(behavior=behavior), current, desired, history, 300.0, NOW)
    assert (found.replicas, found.limited[1]) == (replicas, reason)


# -- loops ---------------------------------------------------------------------------------------------------


class WithMetrics(FakeApi):
    """Also serves pods.metrics.k8s.io if it has metrics, and the scale subresource of Deployments."""

    cpu: str | None = None

    def _handle(self, call: Call) -> Object:
        if call.path.startswith("/apis/metrics.k8s.io/v1beta1/namespaces/default/pods"):
            if self.cpu is None:
                from apimachinery.errors import StatusError

                text = "the server could not find the requested resource"
                raise StatusError({"kind": "Status", "code": 404, "reason": "NotFound", "message": text})
            items = [
                {"metadata": {"name": o.name(pod)}, "containers": [usage("c", self.cpu)]}
                for pod in self.all(PODS)
            ]
            return {"kind": "PodMetricsList", "items": items}
        if call.path.endswith("/scale"):
            found = self.get(DEPLOYMENTS, "web", "default")
            assert found is not None
            if call.method == "PUT":
                found["spec"]["replicas"] = call.body["spec"]["replicas"]
                self.put(DEPLOYMENTS, found)
            metadata = {"name": "web", "namespace": "default"}
            spec = {"replicas": found["spec"]["replicas"]}
            return {"metadata": metadata, "spec": spec, "status": {"selector": "app=web"}}
        return super()._handle(call)


def fill(api: FakeApi, size: int) -> None:
    for number in range(size):
        pod = make.pod(f"web-{number}", labels={"app": "web"})
        pod["spec"]["containers"] = [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]
        pod["status"]["startTime"] = make.START
        api.put(PODS, pod)


def condition(api: FakeApi, kind: str) -> tuple[str, str, str]:
    found = api.get(HORIZONTALPODAUTOSCALERS, "hpa", "default")
    assert found is not None
    entry = o.condition(found, kind)
    assert entry is not None
    return entry["status"], entry["reason"], entry["message"]


def size(api: FakeApi) -> int:
    found = api.get(DEPLOYMENTS, "web", "default")
    assert found is not None
    return o.replicas(found)


def test_it_follows_the_load_up_at_once_and_down_after_a_while() -> None:
    async def scenario() -> None:
        api = WithMetrics()
        world = World(api)
        api.put(DEPLOYMENTS, make.deployment(size=2))
        fill(api, 2)
        api.cpu = "1"
        api.put(HORIZONTALPODAUTOSCALERS, scaler())
        async with world.running(HorizontalPodAutoscalerController):
            await world.settle()
            assert size(api) == 4
            assert condition(api, "ScalingActive")[:2] == ("True", "ValidMetricFound")
            expected = "New size: 4; reason: cpu resource utilization (percentage of request) above target"
            assert ("Normal", "SuccessfulRescale", expected) in world.events.seen
            fill(api, 4)
            api.cpu = "100m"
            await world.pass_time(200, step=5)
            assert size(api) == 4 and condition(api, "AbleToScale")[1] == "ScaleDownStabilized"
            await world.pass_time(150, step=5)
            assert size(api) == 1

    run(scenario())


def test_without_a_metrics_api_it_reports_that_and_does_nothing() -> None:
    async def scenario() -> None:
        api = WithMetrics()
        world = World(api)
        api.put(DEPLOYMENTS, make.deployment(size=2))
        fill(api, 2)
        api.put(HORIZONTALPODAUTOSCALERS, scaler())
        async with world.running(HorizontalPodAutoscalerController):
            await world.settle()
            status, reason, message = condition(api, "ScalingActive")
            assert (status, reason) == ("False", "FailedGetResourceMetric")
            assert message.endswith(
                "unable to fetch metrics from resource metrics API: the server could not find the requested "
                "resource (get pods.metrics.k8s.io)"
            )
            assert size(api) == 2
            assert "FailedComputeMetricsReplicas" in world.events.reasons

    run(scenario())


def test_bounds_and_absent_targets() -> None:
    async def scenario() -> None:
        api = WithMetrics()
        world = World(api)
        api.put(DEPLOYMENTS, make.deployment(size=9))
        api.put(HORIZONTALPODAUTOSCALERS, scaler(most=5))
        odd = scaler(scaleTargetRef={"apiVersion": "x.io/v1", "kind": "Odd", "name": "y"})
        odd["metadata"] |= {"name": "odd", "uid": "odd"}
        api.put(HORIZONTALPODAUTOSCALERS, odd)
        async with world.running(HorizontalPodAutoscalerController):
            await world.settle()
            assert size(api) == 5
            found = api.get(HORIZONTALPODAUTOSCALERS, "odd", "default")
            assert found is not None
            entry = o.condition(found, "AbleToScale")
            assert entry is not None and entry["reason"] == "FailedGetScale"
            assert 'no matches for kind "Odd"' in entry["message"]

    run(scenario())


# -- single syncs --------------------------------------------------------------------------------------------


class Autoscaler(Bench):
    """A target whose pods each ask for one CPU, and use `load` thousandths of it."""

    def __init__(self, hpa: Object, replicas: int, load: int = 500, selector: str = "app=web") -> None:
        containers = [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]
        pods = [make.pod(f"p{number}", labels={"app": "web"}) for number in range(replicas)]
        pods.append(make.pod("stranger"))
        pods = [
            make.changed(pod, spec={"containers": containers}, status={"startTime": make.at(-999)})
            for pod in pods
        ]
        super().__init__(HorizontalPodAutoscalerController, horizontalpodautoscalers=[hpa], pods=pods)
        self.scale = {"spec": {"replicas": replicas}, "status": {"selector": selector}}
        self.targets = self.controller.targets = AsyncMock()
        self.targets.get.return_value = DEPLOYMENTS, self.scale
        self.targets.set.side_effect = lambda _, scale, wanted: scale["spec"].update(replicas=wanted)
        self.controller.metrics = AsyncMock(MetricsClient)
        self.controller.metrics.resource.return_value = Samples(
            {f"p{number}": load for number in range(replicas)}
        )

    def size_after(self, seconds: float = 0) -> int:
        self.clock.advance(seconds)
        self.sync("default/hpa")
        return o.replicas(self.scale)

    def active(self) -> Object:
        return o.condition(self.updated(), "ScalingActive") or {}


AT_ONCE = {"scaleDown": {"stabilizationWindowSeconds": 0}}


@pytest.mark.parametrize(
    ("replicas", "load", "wanted", "reason"),
    [
        (0, 500, 0, ""),
        (1, 500, 2, "below Spec.MinReplicas"),
        (2, 750, 3, "above target"),
        (3, 500, 3, ""),
        (4, 375, 3, "All metrics below target"),
        (5, 500, 4, "above Spec.MaxReplicas"),
    ],
)
def test_metrics_count_from_the_minimum_to_the_maximum(
    replicas: int, load: int, wanted: int, reason: str
) -> None:
    bench = Autoscaler(scaler(2, 4, behavior=AT_ONCE), replicas, load)
    assert bench.size_after() == wanted
    assert [text.endswith(reason) for _, _, text in bench.events.seen] == [True] * bool(reason)


def test_a_target_without_replicas_turns_scaling_off() -> None:
    bench = Autoscaler(scaler(), 0)
    assert (bench.size_after(), bench.active()["reason"]) == (0, "ScalingDisabled")


@pytest.mark.parametrize(
    ("selector", "message"), [("", "is missing a selector"), ("a in (", "couldn't convert selector")]
)
def test_a_target_needs_a_selector(selector: str, message: str) -> None:
    bench = Autoscaler(scaler(), 2, 1000, selector)
    assert (bench.size_after(), bench.active()["reason"]) == (2, "InvalidSelector")
    assert message in bench.active()["message"]


@pytest.mark.parametrize(
    ("selector", "reason"),
    [("app=web", "AmbiguousSelector"), ("!app", "ValidMetricFound"), ("", "ValidMetricFound")],
)
def test_two_autoscalers_must_not_share_a_pod(selector: str, reason: str) -> None:
    bench = Autoscaler(scaler(), 2, selector=selector)
    bench.cache("horizontalpodautoscalers", make.changed(scaler(), metadata={"name": "rival"}))
    bench.sync("default/rival")
    bench.scale["status"]["selector"] = "app=web"
    assert (bench.size_after(), bench.active()["reason"]) == (2, reason)


@pytest.mark.parametrize(
    ("load", "wanted", "active"), [(250, 2, "False"), (500, 2, "True"), (750, 3, "True")]
)
def test_an_unreadable_metric_forbids_only_scaling_down(load: int, wanted: int, active: str) -> None:
    (cpu,) = scaler()["spec"]["metrics"]
    lenient = make.changed(cpu, resource={"target": {"averageUtilization": 200}})
    without_request = make.changed(cpu, resource={"name": "memory"})
    bench = Autoscaler(scaler(metrics=[lenient, cpu, without_request], behavior=AT_ONCE), 2, load)
    assert (bench.size_after(), bench.active()["status"]) == (wanted, active)
    assert len(bench.updated()["status"]["currentMetrics"]) == 3


@pytest.mark.parametrize(("load", "sizes"), [(2000, [5, 5, 6]), (100, [3, 3, 2])])
def test_a_change_counts_against_its_policy_for_one_period(load: int, sizes: list[int]) -> None:
    one_a_minute = rule("Pods", 1, stabilizationWindowSeconds=0)
    bench = Autoscaler(scaler(behavior={"scaleUp": one_a_minute, "scaleDown": one_a_minute}), 4, load)
    assert [bench.size_after(seconds) for seconds in (0, 45, 15)] == sizes


def test_the_first_size_counts_as_a_recommendation() -> None:
    bench = Autoscaler(scaler(), 4, 250)
    assert [bench.size_after(seconds) for seconds in (0, 285, 16)] == [4, 4, 2]


@pytest.mark.parametrize(
    ("seconds", "patch", "reads"),
    [(14, {}, 1), (15, {}, 2), (1, {"spec": {"maxReplicas": 9}}, 2), (1, {"metadata": {"uid": "new"}}, 2)],
)
def test_only_a_change_cuts_the_period_short(seconds: int, patch: Object, reads: int) -> None:
    bench = Autoscaler(scaler(), 2)
    bench.size_after()
    bench.cache("horizontalpodautoscalers", make.changed(bench.updated(), **patch))
    bench.size_after(seconds)
    assert (bench.targets.get.call_count, bench.verbs()) == (reads, "update")
    assert bench.sync("default/gone") is None


# -- scaling to zero -----------------------------------------------------------------------------------------

QUEUE = {"metric": {"name": "queue"}, "target": {"type": "AverageValue", "averageValue": "1"}}


class Consumer(Autoscaler):
    """A target that needs one replica for each item of a queue. The cache shows each status at once."""

    def __init__(self, replicas: int, marked: str = "", least: int = 0) -> None:
        hpa = scaler(least, metrics=[{"type": "External", "external": QUEUE}], behavior=AT_ONCE)
        hpa["status"] = {"conditions": [{"type": "ScaledToZero", "status": marked}] if marked else []}
        super().__init__(hpa, replicas)
        self.client.update.side_effect = lambda _, new, **__: self.cache("horizontalpodautoscalers", new)

    def with_items(self, items: int, after: float = 15) -> tuple[int, str]:
        self.controller.metrics.external.return_value = items * 1000
        return self.size_after(after), o.condition_status(self.updated(), "ScaledToZero")


def test_the_condition_is_stored_before_the_last_replica_goes() -> None:
    bench = Consumer(2)
    assert [bench.with_items(0, after=0) for _ in range(2)] == [(2, "True"), (0, "True")]
    assert [bench.with_items(items) for items in (0, 3)] == [(0, "True"), (3, "False")]


@pytest.mark.parametrize(
    ("replicas", "marked", "least", "items", "result"),
    [
        pytest.param(0, "", 0, 3, (0, ""), id="created at zero"),
        pytest.param(0, "False", 0, 3, (0, "False"), id="paused by its user"),
        pytest.param(0, "True", 2, 0, (2, "False"), id="a raised minimum"),
        pytest.param(3, "True", 0, 3, (3, "False"), id="woken by its user"),
        pytest.param(3, "", 0, 3, (3, ""), id="never scaled"),
    ],
)
def test_only_an_idle_target_wakes_up(
    replicas: int, marked: str, least: int, items: int, result: tuple[int, str]
) -> None:
    assert Consumer(replicas, marked, least).with_items(items) == result


def test_without_the_gate_the_minimum_alone_decides() -> None:
    with features.configured(["HPAScaleToZero=false"]):
        bench = Consumer(2, "False")
        assert [bench.with_items(items) for items in (0, 3)] == [(0, ""), (3, "")]


def test_it_waits_for_its_own_status() -> None:
    bench = Consumer(0, "True")
    bench.written.settled.return_value = False
    assert bench.sync("default/hpa") and not bench.targets.get.called
