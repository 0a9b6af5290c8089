"""The extension points after the decision: Reserve, Permit, PreBind, Bind and PostBind.

If one of them refuses, the earlier steps are undone. PreEnqueue, the gate before the queue, is here as well.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from componentbase import features
from kubeclient.rest import ConnectionFailed
from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.framework import Handle, Outcome, Permission, Profile
from scheduler.loop import SchedulingLoop
from scheduler.podinfo import PodInfo, compile_pod
from scheduler.queue import Place
from tests.scheduler.cycles import run
from tests.scheduler.fakeapi import Api
from tests.scheduler.objects import pod


class Recorder:
    """A plugin at all of these extension points. It records its calls."""

    name = "Recorder"

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.permission = Permission()
        self.refusal: str | None = None
        self.fails = False
        self.takes = False

    def reserve(self, pod: PodInfo, node: str, nodes: Columns) -> str | None:
        self.calls.append("reserve")
        return self.refusal

    def unreserve(self, pod: PodInfo, node: str, nodes: Columns) -> None:
        self.calls.append("unreserve")

    def permit(self, pod: PodInfo, node: str) -> Permission:
        self.calls.append("permit")
        return self.permission

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        self.calls.append("pre_bind")
        if self.fails:
            raise ConnectionFailed("no")

    async def bind(self, handle: Handle, pod: PodInfo, node: str) -> bool:
        self.calls.append("bind")
        return self.takes

    def post_bind(self, pod: PodInfo, node: str) -> None:
        self.calls.append("post_bind")


def with_plugin(plugin: Recorder) -> Profile:
    base = default_profile()
    return replace(
        base,
        reserves=(plugin,),
        permits=(plugin,),
        pre_binds=(plugin,),
        binds=(plugin, *base.binds),
        post_binds=(plugin,),
    )


def settled(_: Api, cluster: Cluster) -> bool:
    return len(cluster.queue) == 0


def place_of(cluster: Cluster) -> Place | None:
    queued = cluster.queue.get("default/p")
    return queued.place if queued else None


def test_all_points_in_their_order() -> None:
    plugin = Recorder()
    api, _ = run(with_plugin(plugin), settled)
    assert plugin.calls == ["reserve", "permit", "pre_bind", "bind", "post_bind"]
    assert len(api.bound) == 1  # the plugin left the binding to the next one


@pytest.mark.parametrize("has_work", [True, False])
def test_a_pod_is_nominated_only_if_pre_bind_has_work(has_work: bool) -> None:
    class Slow(Recorder):
        def pre_bind_pre_flight(self, pod: PodInfo, nodes: Columns) -> bool:
            return has_work

    api, _ = run(with_plugin(Slow()), settled)
    assert [each["status"] for each in api.patched] == [{"nominatedNodeName": "n1"}] * has_work
    with features.configured([], ["1.34"]):
        api, _ = run(with_plugin(Slow()), settled)
    assert api.bound and not api.patched


def test_a_bind_plugin_may_take_the_pod() -> None:
    plugin = Recorder()
    plugin.takes = True
    api, _ = run(with_plugin(plugin), settled)
    assert not api.bound
    assert plugin.calls[-1] == "post_bind"


def test_a_refused_reservation_frees_the_node_and_is_reported() -> None:
    plugin = Recorder()
    plugin.refusal = "out of licences"
    api, made = run(with_plugin(plugin), lambda api, _: bool(api.patched))
    assert plugin.calls == ["reserve", "unreserve"]
    assert not made.columns.pods
    assert api.patched[0]["status"]["conditions"][0]["message"] == "out of licences"


def test_a_failed_pre_bind_is_undone_and_tried_again_later() -> None:
    plugin = Recorder()
    plugin.fails = True
    _, made = run(with_plugin(plugin), lambda _, made: place_of(made) is Place.BACKOFF)
    assert plugin.calls == ["reserve", "permit", "pre_bind", "unreserve"]
    assert not made.columns.pods


def test_a_pod_waits_at_permit_until_somebody_allows_it() -> None:
    plugin = Recorder()
    plugin.permission = Permission(wait=60)
    seen: list[str] = []

    def allow(loop: SchedulingLoop) -> None:
        for uid in loop.waiting.pods():
            seen.append(uid)
            loop.waiting.allow(uid)

    api, _ = run(with_plugin(plugin), settled, allow)
    assert set(seen) == {"uid-p"}
    assert [each["status"] for each in api.patched] == [{"nominatedNodeName": "n1"}]
    assert len(api.bound) == 1


def test_a_pod_that_is_rejected_at_permit_gives_its_place_back() -> None:
    plugin = Recorder()
    plugin.permission = Permission(wait=60)

    def reject(loop: SchedulingLoop) -> None:
        for uid in loop.waiting.pods():
            loop.waiting.reject(uid, "the gang is not complete")

    api, made = run(with_plugin(plugin), lambda api, _: len(api.patched) == 2, reject)
    assert plugin.calls == ["reserve", "permit", "unreserve"]
    assert not made.columns.pods
    assert "the gang is not complete" in api.patched[1]["status"]["conditions"][0]["message"]
    assert [each["status"]["nominatedNodeName"] for each in api.patched] == ["n1", None]


def test_a_permit_that_nobody_gives_times_out() -> None:
    plugin = Recorder()
    plugin.permission = Permission(wait=0.01)
    api, _ = run(with_plugin(plugin), lambda api, _: len(api.patched) == 2)
    assert "timed out waiting at permit" in api.patched[1]["status"]["conditions"][0]["message"]


def test_preemption_nominates_before_it_evicts() -> None:
    low = pod("low", cpu="2", node_name="n1", priority=1)
    high = pod("p", cpu="2", priority=9)
    api, made = run(
        default_profile(),
        lambda api, _: any("DELETE" in each for each in api.methods),
        lambda _: None,
        low,
        high,
    )
    first, second = api.patched[0]["status"], api.patched[1]["status"]
    assert first["nominatedNodeName"] == "n1"
    assert first["conditions"][0]["reason"] == "Unschedulable"
    assert second["conditions"][0]["type"] == "DisruptionTarget"
    assert second["conditions"][0]["reason"] == "PreemptionByScheduler"
    assert [(info.name, where) for info, where in made.nominated] == [("p", "n1")]


class Planner:
    """A PostFilter plugin that finds no candidate."""

    name = "Planner"

    def post_filter(self, *_: Any) -> Outcome:
        return Outcome("planner: no idea")


def test_every_post_filter_adds_its_message() -> None:
    base = default_profile()
    profile = replace(base, post_filters=(*base.post_filters, Planner()))
    api, _ = run(profile, lambda api, _: bool(api.patched), lambda _: None, pod("p", cpu="9"))
    message = api.patched[0]["status"]["conditions"][0]["message"]
    assert message.endswith("1 Preemption is not helpful for scheduling., planner: no idea")


def test_the_gates_of_the_profile_hold_a_pod_back() -> None:
    gated = compile_pod(pod("p", schedulingGates=[{"name": "example.com/wait"}]))
    assert default_profile().reason_to_gate(gated) == "waiting for scheduling gates: ['example.com/wait']"
    assert default_profile().reason_to_gate(replace(gated, gates=())) is None
