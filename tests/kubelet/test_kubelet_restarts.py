"""Whole kubelets: when containers are restarted and stopped, and what a pod reports meanwhile."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from kubelet.cri.interface import ExecResult, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.sync import executor, stopping, work
from tests.kubelet.builders import container
from tests.kubelet.world import World

pytestmark = pytest.mark.medium

Play = Callable[..., None]
PATH = "/api/v1/namespaces/default/pods/p"
SIDECAR = container("side", restartPolicy="Always")
ALL = [{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [88]}}]


def command(*words: str, **fields: Any) -> dict[str, Any]:
    return {"exec": {"command": list(words)}, **fields}


class Stops:
    """Makes containers exit with 0 when they are stopped. Those named in `slow` first wait for `go`."""

    def __init__(self, world: World, *slow: str) -> None:
        self.asked: list[tuple[str, float]] = []
        self.began, self.go = asyncio.Event(), asyncio.Event()

        async def stop(container_id: str, grace: float) -> None:
            name = world.runtime.config_of(container_id).metadata.name
            self.asked.append((name, grace))
            if name in slow:
                self.began.set()
                await self.go.wait()
            world.runtime.exit_container(container_id, 0)

        world.runtime.stop_container = stop  # type: ignore[method-assign]


def test_a_container_that_a_probe_killed_has_failed_whatever_its_exit_code(play: Play) -> None:
    async def scenario(world: World) -> None:
        Stops(world)
        world.runtime.exec_handler = lambda *_: ExecResult(b"", b"", 1)
        hung = container(livenessProbe=command("check", failureThreshold=1))
        await world.pod("p", containers=[hung], restartPolicy="OnFailure")
        waiting = lambda: world.container("p")["state"].get("waiting", {})  # noqa: E731
        await world.api.until(lambda: waiting().get("reason") == "CrashLoopBackOff")
        assert world.container("p")["restartCount"] >= 1
        assert "Succeeded" not in {status["phase"] for status in world.statuses("p")}

    play(scenario)


def test_a_pod_has_no_final_phase_while_its_sidecar_runs(play: Play) -> None:
    async def scenario(world: World) -> None:
        stops = Stops(world, "side")
        await world.pod("p", initContainers=[SIDECAR], restartPolicy="Never")
        await world.until_ready("p")
        world.runtime.exit_container(world.running("c"))
        await world.api.until(lambda: world.condition(PATH, "Ready", "reason") == "PodCompleted")
        assert world.status("p")["phase"] == "Running"
        stops.go.set()
        await world.api.until(lambda: world.status("p")["phase"] == "Succeeded")
        assert not world.living()

    play(scenario)


def test_all_hooks_begin_at_once_and_sidecars_get_their_signal_last(play: Play) -> None:
    async def scenario(world: World) -> None:
        stops, drained = Stops(world, "c"), asyncio.Event()

        def run(_: str, words: list[str]) -> ExecResult:
            drained.set()
            return ExecResult(b"", b"", 0)

        world.runtime.exec_handler = run
        first = {**SIDECAR, "name": "first", "lifecycle": {"preStop": command("drain")}}
        await world.pod("p", initContainers=[first, SIDECAR])
        await world.until_ready("p")
        await world.api.delete_pod("p")
        await drained.wait()
        await stops.began.wait()
        assert [name for name, _ in stops.asked] == ["c"]
        stops.go.set()
        await world.api.until(lambda: world.api.pod("p") is None)
        assert [name for name, _ in stops.asked] == ["c", "side", "first"]

    play(scenario)


def test_every_container_gets_the_minimum_grace(play: Play) -> None:
    async def scenario(world: World) -> None:
        stops = Stops(world)
        await world.pod("p", initContainers=[SIDECAR])
        await world.until_ready("p")
        await world.api.delete_pod("p", 0)
        await world.api.until(lambda: world.api.pod("p") is None)
        assert {grace for _, grace in stops.asked} == {stopping.MINIMUM_GRACE}

    play(scenario)


def test_a_restarted_kubelet_keeps_what_the_probes_have_found(play: Play) -> None:
    async def scenario(world: World) -> None:
        requested: asyncio.Queue[list[str]] = asyncio.Queue()

        def run(_: str, words: list[str]) -> ExecResult:
            requested.put_nowait(words)
            return ExecResult(b"", b"", 0)

        world.runtime.exec_handler = run
        probes = {"startupProbe": command("up"), "readinessProbe": command("ping", "$(PORT)", "$(OTHER)")}
        await world.pod("p", containers=[container(env=[{"name": "PORT", "value": "6379"}], **probes)])
        await world.until_ready("p")
        await world.kill()
        before = len(world.statuses("p"))
        assert [requested.get_nowait() for _ in range(requested.qsize())][:2] == [
            ["up"],
            ["ping", "6379", "$(OTHER)"],
        ]
        await world.start()
        assert (await requested.get())[0] == "ping"
        await world.change("p", activeDeadlineSeconds=1000)
        await world.api.until(lambda: world.status("p").get("observedGeneration") == 2)
        assert all(status["containerStatuses"][0]["ready"] for status in world.statuses("p")[before:])

    play(scenario)


@pytest.mark.parametrize("repair", [{"image": "pullable:1"}, {"resources": {"limits": {"memory": "1Gi"}}}])
def test_a_repaired_container_does_not_wait_for_its_back_off(play: Play, repair: dict[str, Any]) -> None:
    async def scenario(world: World) -> None:
        crashing = container(command=["exit", "1"])
        await world.pod("p", containers=[crashing])
        await world.api.until(lambda: world.api.events("BackOff"))
        await world.change("p", containers=[{**crashing, **repair}])
        await world.api.until(lambda: world.container("p")["restartCount"] > 1, 8.0)  # the back-off is 10 s

    play(scenario)


@pytest.mark.parametrize("source", ["c", "side"])
def test_a_rule_restarts_all_containers_in_their_order(play: Play, source: str) -> None:
    async def scenario(world: World) -> None:
        init = container("init", command=["exit", "0"])
        side = {**SIDECAR, "restartPolicyRules": ALL}
        main = [container(restartPolicy="Never", restartPolicyRules=ALL), container("other")]
        await world.pod("p", initContainers=[init, side], containers=main, restartPolicy="Never")
        await world.until_ready("p")
        await world.kill()
        world.runtime.exit_container(world.running(source), 88)
        await world.start()
        await world.api.until(lambda: all(s["restartCount"] for s in world.status("p")["containerStatuses"]))
        await world.until_ready("p")
        started = [name for call, name in world.runtime.calls if call == "start_container"]
        assert started == ["init", "side", "c", "other"] * 2
        assert [call for call, _ in world.runtime.calls].count("run_sandbox") == 1
        assert world.container("p")["lastState"]["terminated"]["reason"] == "RestartingAllContainers"
        assert world.condition(PATH, "AllContainersRestarting") == "False"
        assert {status["phase"] for status in world.statuses("p")} == {"Pending", "Running"}
        for name in ("c", "other"):
            world.runtime.exit_container(world.running(name), 0)
        await world.api.until(lambda: world.status("p")["phase"] == "Succeeded")

    play(scenario)


def test_a_deletion_does_not_cancel_the_start_of_a_container(play: Play) -> None:
    async def scenario(world: World) -> None:
        began, go, start = asyncio.Event(), asyncio.Event(), world.runtime.start_container

        async def slow(container_id: str) -> None:
            began.set()
            await go.wait()
            await start(container_id)

        world.runtime.start_container = slow  # type: ignore[method-assign]
        await world.pod("p")
        await began.wait()
        await world.api.delete_pod("p")
        await world.pod(
            "later", nodeSelector={"no": "where"}
        )  # its rejection shows that the deletion has arrived
        await world.api.until(lambda: world.status("later").get("reason"))
        go.set()
        await world.api.until(lambda: world.api.pod("p") is None)
        calls = [call for call, _ in world.runtime.calls]
        assert calls.index("start_container") < calls.index("stop_container")

    play(scenario)


def test_a_post_start_hook_is_not_cut_short(play: Play) -> None:
    async def scenario(world: World) -> None:
        limits: list[float] = []

        async def run(container_id: str, command: list[str], timeout: float) -> ExecResult:
            limits.append(timeout)
            return ExecResult(b"", b"", 0)

        world.runtime.exec_sync = run  # type: ignore[method-assign]
        await world.pod("p", containers=[container(lifecycle={"postStart": command("migrate")})])
        await world.until_ready("p")
        assert limits == [executor.LONGEST_HOOK]

    play(scenario)


@pytest.mark.parametrize("error", [RuntimeFailure("no space"), ZeroDivisionError("no space")], ids=repr)
@pytest.mark.parametrize(
    ("call", "reason"),
    [
        ("run_sandbox", "FailedCreatePodSandBox"),
        ("create_container", "Failed"),
        ("start_container", "Failed"),
    ],
)
def test_any_error_becomes_an_event_and_is_tried_again(
    play: Play, monkeypatch: pytest.MonkeyPatch, call: str, reason: str, error: Exception
) -> None:
    monkeypatch.setattr(work, "FIRST_HOLD", 0.01)

    async def scenario(world: World) -> None:
        async def fail(*_: object) -> None:
            delattr(world.runtime, call)
            raise error

        setattr(world.runtime, call, fail)
        await world.pod("p")
        await world.api.until(lambda: world.api.events(reason))
        assert "no space" in world.api.events(reason)[0]["message"]
        await world.until_ready("p")

    play(scenario)


def test_an_error_in_the_plan_becomes_an_event(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", containers=[container(resources={"requests": {"cpu": "many"}})])
        await world.api.until(lambda: world.api.events("FailedSync"))
        assert "quantities must match" in world.api.events("FailedSync")[0]["message"]

    play(scenario)


def test_the_delay_doubles_while_the_same_step_fails() -> None:
    holds, ends = work.Holds(), []
    for inputs in "aaaaaab":
        holds.record_failure("c", 0.0, inputs)
        ends += holds.end_times()
    assert ends == [1, 2, 4, 8, 15, 15, 1]
    assert holds.is_held("c", 0.5, "b")
    assert not holds.is_held("c", 0.5, "a")
    assert not holds.is_held("c", 1.0, "b")


def test_each_container_has_a_link_to_its_log_as_long_as_the_log_exists(play: Play) -> None:
    async def scenario(world: World) -> None:
        made = await world.pod("p")
        await world.until_ready("p")
        link = world.root / "links" / f"p_default_c-{world.running('c')}.log"
        assert link.readlink() == world.root / "logs" / f"default_p_{made['metadata']['uid']}" / "c" / "0.log"
        await world.api.delete_pod("p")
        while link.is_symlink():  # noqa: ASYNC110 - the removal of a file signals nothing
            await asyncio.sleep(0.01)

    play(scenario)


def test_a_secret_that_is_no_text_still_becomes_a_variable(play: Play) -> None:
    async def scenario(world: World) -> None:
        secret = {"metadata": {"name": "s", "namespace": "default"}, "data": {"KEY": "Yf+A"}}
        await world.api.write("/api/v1/namespaces/default/secrets/s", secret)
        await world.pod("p", containers=[container(envFrom=[{"secretRef": {"name": "s"}}])])
        await world.until_ready("p")
        assert (
            pb.KeyValue(key="KEY", value="a\ufffd\ufffd") in world.runtime.config_of(world.running("c")).envs
        )

    play(scenario)


def test_a_sweep_of_cgroups_spares_a_pod_that_arrives_meanwhile(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("first")
        await world.until_ready("first")
        assert world.kubelet is not None
        await world.kubelet.housekeeping.released("gone")
        earlier, late = world.sweeps[-1], await world.pod("late")
        await world.until_ready("late")
        assert late["metadata"]["uid"] in earlier and "gone" not in earlier

    play(scenario)


@pytest.mark.parametrize(
    ("stdin", "seconds", "is_reported_running"), [(True, 0.3, False), (True, 5, True), (False, 0.3, True)]
)
def test_a_short_command_with_stdin_is_not_offered_for_attaching(
    play: Play, stdin: bool, seconds: float, is_reported_running: bool
) -> None:
    """`kubectl run -it` attaches to a running container, and prints the log only of one that has exited."""

    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy="Never", containers=[container("c", stdin=stdin)])
        await world.api.until(lambda: world.api.events("Started"))
        await asyncio.sleep(seconds)
        world.runtime.exit_container(world.running("c"), 0)
        await world.api.until(lambda: world.status("p").get("phase") == "Succeeded")
        assert any(each.get("phase") == "Running" for each in world.statuses("p")) == is_reported_running

    play(scenario)
