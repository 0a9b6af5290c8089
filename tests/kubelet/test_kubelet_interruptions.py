"""`kubelet.stoppods` stops a node's pods, and the next kubelet takes none of their exits for a result."""

import asyncio
import json
import signal
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery import atomicfile, interruptions
from apimachinery.objects import Object
from kubelet import stoppods
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.interface import ExecResult, FirstProcess
from kubelet.linux import signals
from kubelet.pods import observed
from kubelet.runtime import interrupted
from tests.kubelet import world as worlds
from tests.kubelet.world import World

pytestmark = pytest.mark.medium

Play = Callable[..., None]
PATH = "/api/v1/namespaces/default/pods/p"
DEAF, DEAF_WITH_A_CHILD, LISTENING = 1, 2, 3  # as pids
EXEC = {"lifecycle": {"preStop": {"exec": {"command": ["true"]}}}}


@dataclass
class Runtime(FakeRuntime):
    """Its containers exit with `code` on their signal. `stops` has their names and timeouts."""

    code: int = 0
    pids: dict[str, int] = field(default_factory=dict)
    stops: list[tuple[str, float]] = field(default_factory=list)

    async def first_process(self, container_id: str) -> FirstProcess | None:
        pid = self.pids.get(self.config_of(container_id).metadata.name, LISTENING)
        return FirstProcess(pid, signal.SIGTERM) if pid else None

    async def stop_container(self, container_id: str, grace: float) -> None:
        self.stops.append((self.config_of(container_id).metadata.name, grace))
        self.exit_container(container_id, self.code if grace else 137)


@pytest.fixture(autouse=True)
def processes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(worlds, "FakeRuntime", Runtime)
    monkeypatch.setattr(signals, "has_effect", lambda pid, _: pid == LISTENING)
    monkeypatch.setattr(signals, "is_handled_in_container", lambda pid, _: pid != DEAF)


def runtime(world: World) -> Runtime:
    assert isinstance(world.runtime, Runtime)
    return world.runtime


def container(name: str, **more: Any) -> Object:
    return {"name": name, "image": "busybox:1.36", "command": ["sleep", "1000"], **more}


async def stop_pods(world: World, *, must_exit: bool = False) -> list[str]:
    """Do what `down` does to the pod `p`, and return its problems."""
    node = stoppods.Node(runtime(world), world.root)
    more = {"object": world.api.pod("p"), "must_exit": must_exit}
    return [await node.stop_pod(pod | more) for pod in await node.begin()]


async def down_and_up(world: World) -> None:
    await world.kill()
    await stop_pods(world)
    world.runtime.power_off()
    await world.start()


async def until_restarted(world: World, count: int = 1, kind: str = "containerStatuses") -> Object:
    """Wait until the pod's last container of a kind runs again, and return its status."""

    def status() -> Object:
        return (world.status("p").get(kind) or [{"state": {}}])[-1]

    await world.api.until(lambda: "running" in status()["state"] and status()["restartCount"] == count)
    assert not {each["phase"] for each in world.statuses("p")} & {"Succeeded", "Failed"}
    return status()


def rule(action: str, operator: str) -> Object:
    rules = [{"action": action, "exitCodes": {"operator": operator, "values": [42]}}]
    return {"restartPolicy": "Never", "restartPolicyRules": rules}


@pytest.mark.parametrize("code", [0, 1])
@pytest.mark.parametrize(
    ("policy", "own"),
    [
        *((policy, {}) for policy in ("Always", "OnFailure", "Never")),
        ("Always", {"restartPolicy": "Never"}),
        ("Never", rule("Restart", "In")),
        ("Never", rule("RestartAllContainers", "NotIn")),
    ],
)
def test_an_interrupted_container_runs_again(play: Play, policy: str, own: Object, code: int) -> None:
    async def scenario(world: World) -> None:
        runtime(world).code = code
        await world.pod("p", restartPolicy=policy, containers=[container("c", **own)])
        await world.until_ready("p")
        await down_and_up(world)
        last = (await until_restarted(world))["lastState"]["terminated"]
        assert (last["reason"], last["exitCode"]) == ("Interrupted", code or 143)
        # The API would refuse the restart after that state.
        assert not any(
            "terminated" in c["state"] for s in world.statuses("p") for c in s.get("containerStatuses", ())
        )

    play(scenario)


@pytest.mark.parametrize("policy", ["Always", "OnFailure", "Never"])
@pytest.mark.parametrize("powers_off", [True, False], ids=["down", "down is killed"])
def test_an_interrupted_init_container_has_not_succeeded(play: Play, policy: str, powers_off: bool) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy=policy, initContainers=[container("i")])
        await until_restarted(world, 0, "initContainerStatuses")
        await world.kill()
        await stop_pods(world)
        if powers_off:
            world.runtime.power_off()
        await world.start()
        await until_restarted(world, 1, "initContainerStatuses")
        assert ("start_container", "c") not in world.runtime.calls

    play(scenario)


def test_a_pod_that_was_between_two_containers_goes_on(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy="Never", initContainers=[container("i")])
        await until_restarted(world, 0, "initContainerStatuses")
        await world.kill()
        world.runtime.exit_container(world.running("i"))
        await stop_pods(world)
        world.runtime.power_off()
        await world.start()
        await until_restarted(world, 1, "initContainerStatuses")
        world.runtime.exit_container(world.running("i"))
        await until_restarted(world, 0)

    play(scenario)


@pytest.mark.parametrize(("code", "phase"), [(0, "Succeeded"), (3, "Failed")])
def test_a_container_that_has_just_finished_keeps_its_result(play: Play, code: int, phase: str) -> None:
    async def scenario(world: World) -> None:
        await world.pod(
            "p", restartPolicy="Never", initContainers=[container("side", restartPolicy="Always")]
        )
        await world.until_ready("p")
        await world.kill()
        world.runtime.exit_container(world.running("c"), code)
        await stop_pods(world)
        world.runtime.power_off()
        await world.start()
        await world.api.until(lambda: world.status("p")["phase"] == phase)
        assert world.container("p")["state"]["terminated"]["exitCode"] == code and not world.living()

    play(scenario)


def test_the_next_kubelet_finishes_a_stop_that_was_only_recorded(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy="Never")
        await world.until_ready("p")
        await world.kill()
        await stoppods.Node(runtime(world), world.root).begin()
        await world.start()
        await until_restarted(world)
        world.runtime.exit_container(world.running("c"))
        await world.api.until(lambda: world.status("p")["phase"] == "Succeeded")

    play(scenario)


def test_only_the_restarts_after_interruptions_are_counted_as_such(play: Play) -> None:
    async def scenario(world: World) -> None:
        await world.pod(
            "p", restartPolicy="OnFailure", initContainers=[container("i", command=["exit", "0"])]
        )
        await world.until_ready("p")
        world.runtime.exit_container(world.running("c"), 1)
        await until_restarted(world)
        assert world.condition(PATH, interruptions.RESTARTS) == ""
        for stops in (1, 2, 3):
            await down_and_up(world)
            await until_restarted(world, 1 + stops)
            assert interruptions.restarts(world.api.objects[PATH]) == 2 * stops
        record = json.loads((world.root / interrupted.FILE).read_text())
        assert len(record["ids"]) < 6  # those of removed containers are gone

    play(scenario)


@pytest.mark.parametrize("policy", ["OnFailure", "Never"])
def test_a_restored_pod_runs_its_unfinished_containers_again(play: Play, policy: str) -> None:
    async def scenario(world: World) -> None:
        containers = [container("a", command=["exit", "0"]), container("c")]
        await world.pod("p", restartPolicy=policy, containers=containers)
        await until_restarted(world, 0)
        await world.kill()
        for sandbox in await world.runtime.list_sandboxes():
            await world.runtime.remove_sandbox(sandbox.id)
        await world.api.write(PATH, interruptions.after_restore(world.api.objects[PATH]))
        await world.start()
        await until_restarted(world)
        assert world.runtime.calls.count(("start_container", "a")) == 1
        assert interruptions.restarts(world.api.objects[PATH]) == (policy == "OnFailure")

    play(scenario)


@pytest.mark.parametrize(
    ("annotations", "phase"), [({interruptions.DRAINED: "true"}, "Failed"), ({}, "Succeeded")]
)
def test_a_pod_that_hardway_evicts_does_not_succeed(play: Play, annotations: Object, phase: str) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy="Never")
        await world.until_ready("p")
        held = world.api.objects[PATH]
        await world.api.write(PATH, held | {"metadata": held["metadata"] | {"annotations": annotations}})
        await world.api.delete_pod("p")
        await world.api.until(lambda: world.api.pod("p") is None)
        assert world.statuses("p")[-1]["phase"] == phase

    play(scenario)


@pytest.mark.parametrize("cause", ["full disk", "real kubelet"])
def test_without_a_record_a_success_is_removed(
    play: Play, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p", restartPolicy="OnFailure")
        await world.until_ready("p")
        if cause == "full disk":
            monkeypatch.setattr(atomicfile, "write", Mock(side_effect=OSError("No space left on device")))
        else:
            del world.runtime._containers[world.running("c")].annotations[observed.IMAGE]
        await down_and_up(world)
        assert (await until_restarted(world))["lastState"]["terminated"]["reason"] == "ContainerStatusUnknown"

    play(scenario)


@pytest.mark.parametrize("content", ["", '{"version": 2, "ids": ["a"]}', "[]"])
def test_an_unreadable_record_is_reported(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, content: str
) -> None:
    (tmp_path / interrupted.FILE).write_text(content)
    assert not interrupted.Interrupted(tmp_path).mark_sandbox(observed.SandboxView("a", 0, False)).interrupted
    assert "interrupted.json is ignored" in caplog.text


@pytest.mark.parametrize(
    ("pid", "own", "must_exit", "timeouts"),
    [
        (LISTENING, {}, False, [25]),
        (0, {}, False, [25]),
        (DEAF, {}, False, []),
        (DEAF, {}, True, [0]),
        (DEAF_WITH_A_CHILD, {}, False, []),
        (DEAF, EXEC, False, [2]),
        (DEAF_WITH_A_CHILD, EXEC, False, [25]),
        (LISTENING, {"lifecycle": {"preStop": {"sleep": {"seconds": 10}}}}, False, [15]),
    ],
    ids=["handler", "sandboxed", "deaf", "NFS", "shell", "hook", "hook for a child", "sleeping hook"],
)
def test_the_time_that_a_container_gets(
    play: Play, pid: int, own: Object, must_exit: bool, timeouts: list[int]
) -> None:
    async def scenario(world: World) -> None:
        runtime(world).pids["c"] = pid
        world.runtime.exec_handler = hook = Mock(return_value=ExecResult(b"", b"", 0))
        await world.pod("p", terminationGracePeriodSeconds=25, containers=[container("c", **own)])
        await world.until_ready("p")
        await world.kill()
        assert await stop_pods(world, must_exit=must_exit) == [""]
        assert runtime(world).stops == [("c", each) for each in timeouts]
        assert hook.called is (own == EXEC)

    play(scenario)


@pytest.mark.parametrize(("pid", "stops"), [(DEAF, []), (LISTENING, [("c", 30)])])
def test_containerds_file_can_show_that_no_signal_has_an_effect(
    play: Play, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pid: int, stops: list[object]
) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        await world.kill()
        await asyncio.to_thread(atomicfile.write, tmp_path / world.running("c") / "init.pid", b"%d" % pid)
        assert await stop_pods(world) == [""] and runtime(world).stops == stops

    monkeypatch.setattr(stoppods, "CONTAINERD_TASKS", tmp_path)
    play(scenario)


def test_a_pod_may_declare_that_it_is_not_waited_for(play: Play, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        await world.pod("p")
        await world.until_ready("p")
        await world.kill()
        world.api.objects[PATH]["metadata"]["annotations"] = {stoppods.WAIT: "false"}
        monkeypatch.setattr(stoppods, "os", system := Mock())
        assert await stop_pods(world) == [""] and runtime(world).stops == []
        system.kill.assert_called_once_with(LISTENING, signal.SIGTERM)

    play(scenario)


def test_sidecars_stop_last_and_problems_are_reported(play: Play) -> None:
    async def scenario(world: World) -> None:
        runtime(world).pids["c"], runtime(world).code = DEAF, 137
        failing = {"lifecycle": {"preStop": {"exec": {"command": ["false"]}}}}
        sidecars = [container(name, restartPolicy="Always", **failing) for name in ("first", "second")]
        await world.pod("p", initContainers=sidecars)
        await world.until_ready("p")
        await world.kill()
        problems = "had a preStop hook that failed; did not stop in its grace period, and was killed"
        assert await stop_pods(world) == [problems]
        assert runtime(world).stops == [("c", 0), ("second", 30), ("first", 30)]

    play(scenario)
