"""Whole kubelets: resizing pods in place."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kubelet.pods.observed import PodView
from kubelet.pods.resize import Actuated, pod_totals
from kubelet.server.gauges import kubelet_metrics
from kubelet.sync import work
from tests.kubelet.builders import container
from tests.kubelet.world import World

Play = Callable[..., None]
PATH = "/api/v1/namespaces/default/pods/p"
MEBI = 1 << 20


def sized(memory: int, name: str = "c", **fields: Any) -> dict[str, Any]:
    amounts = {"memory": f"{memory}Mi"}
    return container(name, resources={"requests": amounts, "limits": amounts}, **fields)


def limit(world: World, name: str = "c") -> int:
    return world.runtime.config_of(world.running(name)).linux.resources.memory_limit_in_bytes // MEBI


def looks_done(status: dict[str, Any], generation: int) -> bool:
    """The test of clients for a finished resize."""
    busy = any(each["type"].startswith("PodResize") for each in status["conditions"])
    return status.get("observedGeneration") == generation and not busy


@pytest.mark.parametrize("policy", ["NotRequired", "RestartContainer"])
@pytest.mark.parametrize("kind", ["containers", "initContainers"])
def test_a_resize_never_looks_done_before_it_is(play: Play, kind: str, policy: str) -> None:
    async def scenario(world: World) -> None:
        rules = [{"resourceName": "memory", "restartPolicy": policy}]
        await world.pod("p", **{kind: [sized(10, "it", resizePolicy=rules)]})
        await world.api.until(lambda: world.running("it"))
        for generation in (2, 3):
            await world.change("p", **{kind: [sized(10 * generation, "it", resizePolicy=rules)]})
            await world.api.until(lambda generation=generation: looks_done(world.status("p"), generation))  # type: ignore[misc]
            first = next(status for status in world.statuses("p") if looks_done(status, generation))
            (reported,) = first[f"{kind[:-1]}Statuses"]
            assert reported["resources"] == sized(10 * generation)["resources"]
            assert reported["allocatedResources"] == reported["resources"]["requests"]
            assert reported["restartCount"] == (generation - 1 if policy == "RestartContainer" else 0)
            assert limit(world, "it") == 10 * generation
            assert (
                first["allocatedResources"]
                == first["resources"]["requests"]
                == reported["allocatedResources"]
            )
        await world.api.until(
            lambda: world.api.events("ResizeStarted") and world.api.events("ResizeCompleted")
        )

    play(scenario)


@pytest.mark.parametrize(
    ("spec", "requests", "limits"),
    [
        ({"containers": [container()]}, None, None),
        ({"containers": [sized(10), sized(20, "d")]}, "30Mi", "30Mi"),
        ({"containers": [sized(10), container("d")]}, "10Mi", None),
        ({"containers": [sized(10)], "initContainers": [sized(11, "i")]}, "11Mi", "11Mi"),
        (
            {"containers": [sized(10)], "initContainers": [sized(1, "i", restartPolicy="Always")]},
            "11Mi",
            "11Mi",
        ),
        ({"containers": [sized(10)], "overhead": {"memory": "1Mi"}}, "11Mi", "11Mi"),
        ({"containers": [sized(10), container("d")], "resources": sized(50)["resources"]}, "50Mi", "50Mi"),
    ],
)
def test_the_totals_of_a_pod(spec: dict[str, Any], requests: str | None, limits: str | None) -> None:
    totals = pod_totals({"spec": spec}, PodView("uid"), Actuated({}, spec.get("resources", {})))
    assert totals.get("allocatedResources", {}).get("memory") == requests
    assert totals.get("resources", {}).get("limits", {}).get("memory") == limits


def test_a_resize_that_was_not_granted_has_no_effect(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", containers=[sized(10)])
        await world.until_ready("p")
        await world.change("p", containers=[sized(1 << 30)])
        await world.api.until(lambda: world.condition(PATH, "PodResizePending", "reason") == "Infeasible")
        await world.api.until(lambda: world.api.events("ResizeInfeasible"))
        await world.kill()
        world.runtime.exit_container(world.running("c"), 1)
        await world.start()
        await world.api.until(lambda: world.container("p")["restartCount"] and world.running("c"))
        assert limit(world) == 10
        assert world.condition(PATH, "PodResizePending", "reason") == "Infeasible"
        await world.pod("other", containers=[sized(10)])
        await world.until_ready("other")

    play(scenario)


def test_a_deferred_resize_is_granted_when_there_is_capacity(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", containers=[sized(10)])
        await world.until_ready("p")
        assert world.kubelet is not None
        most = int(world.kubelet.allocatable["memory"].removesuffix("Ki")) // 1024 * 2 // 3
        await world.pod("big", containers=[sized(most, "big")])
        await world.until_ready("big")
        await world.change("p", containers=[sized(most)])
        await world.api.until(lambda: world.condition(PATH, "PodResizePending", "reason") == "Deferred")
        pending = b'kubelet_pod_pending_resizes{priority_bucket="normal",reason="deferred"} 1'
        assert pending in await kubelet_metrics(world.kubelet)
        await world.api.delete_pod("big")
        await world.api.until(lambda: looks_done(world.status("p"), 2))
        after = await kubelet_metrics(world.kubelet)
        assert pending not in after
        assert b'resize_duration_seconds_count{priority_bucket="normal",resolution="accepted"}' in after
        assert b'admission_total{config_mode="container_level",qos_class="burstable"}' in after
        assert limit(world) == most

    play(scenario)


def test_a_memory_limit_is_not_lowered_below_the_usage(play: Play, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(work, "FIRST_HOLD", 0.01)

    async def scenario(world: World) -> None:
        world.runtime.memory["c"] = 50 * MEBI
        await world.pod("p", containers=[sized(100)])
        await world.until_ready("p")
        await world.change("p", containers=[sized(20)])
        await world.api.until(lambda: "below current usage" in str(world.status("p")))
        assert limit(world) == 100
        assert world.container("p")["allocatedResources"] == {"memory": "20Mi"}
        assert world.status("p")["allocatedResources"] == {"memory": "20Mi"}
        assert world.status("p")["resources"] == sized(100)["resources"]
        world.runtime.memory["c"] = MEBI
        await world.api.until(lambda: looks_done(world.status("p"), 2))
        assert limit(world) == 20

    play(scenario)


def test_a_pod_level_limit_restarts_the_containers_that_inherit_it_and_ask_for_that(play: Play) -> None:
    def restart_for(resource: str) -> list[dict[str, str]]:
        return [{"resourceName": resource, "restartPolicy": "RestartContainer"}]

    async def scenario(world: World) -> None:
        containers = [
            container("inherits", resizePolicy=restart_for("memory")),
            container("in-place", resizePolicy=restart_for("cpu")),
            sized(10, "own", resizePolicy=restart_for("memory")),
        ]
        await world.pod("p", containers=containers, resources=sized(50)["resources"])
        await world.until_ready("p")
        for generation, memory in ((2, 80), (3, 50)):
            await world.change("p", resources=sized(memory)["resources"])
            await world.api.until(lambda generation=generation: looks_done(world.status("p"), generation))  # type: ignore[misc]
            await world.restart()
            counts = {each["name"]: each["restartCount"] for each in world.status("p")["containerStatuses"]}
            assert counts == {"inherits": generation - 1, "in-place": 0, "own": 0}
            assert [limit(world, spec["name"]) for spec in containers] == [memory, memory, 10]

    play(scenario)
