"""The kubelet reports a new pod's address, and starts nothing in it before its NetworkPolicies hold."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from componentbase import policygate
from tests.kubeclient.loops import eventually
from tests.kubelet.world import World


class Agent:
    """Answers when it is released. Before that, it fails as many times as `failures` says."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, failures: int = 0) -> None:
        self.questions: list[policygate.NewPod] = []
        self.released = asyncio.Event()
        self._failures = failures
        monkeypatch.setattr(policygate, "ask", self._ask)
        monkeypatch.setattr("kubelet.sync.work.FIRST_HOLD", 0.01)

    async def _ask(self, node: str, pod: policygate.NewPod) -> None:
        assert node == "worker-0"
        self.questions.append(pod)
        if len(self.questions) <= self._failures:
            raise TimeoutError("no answer within 30s")
        await self.released.wait()


@pytest.mark.parametrize("failures", [0, 2])
def test_no_container_starts_before_the_answer(
    failures: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(world: World) -> None:
        agent = Agent(monkeypatch, failures)
        await world.pod("web", containers=[{"name": name, "image": "busybox:1.36"} for name in "ab"])
        await eventually(lambda: len(agent.questions) > failures and "podIP" in world.status("web"))
        assert agent.questions[-1].ip == world.status("web")["podIP"]
        assert not world.living()
        agent.released.set()
        await world.until_ready("web")
        assert len(agent.questions) == failures + 1, "one answer serves all containers"

    asyncio.run(World(tmp_path).play(scenario))


def test_a_pod_on_the_hosts_network_does_not_wait(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        agent = Agent(monkeypatch)
        await world.pod("web", hostNetwork=True)
        await world.until_ready("web")
        assert not agent.questions

    asyncio.run(World(tmp_path).play(scenario))
