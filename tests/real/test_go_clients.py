"""Go programs against our apiserver, with their default settings: protobuf, HTTP/2 and gzip."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable
from typing import Any

import orjson
import pytest

from apimachinery.objects import Object
from bench import goclient, real
from bench.harness import plane
from kubeclient.rest import RestClient
from tests.programs.identity import assert_real_process

NAMESPACE = "/namespaces/demo"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
DECODE_ERRORS = re.compile(
    r"decod|unmarshal|no kind .* is registered|unexpected (watch event|object|type|EOF)|proto:"
    r"|http2:|stream error|expected type|Failed to watch|watchlist request .* error|gzip",
    re.IGNORECASE,
)
TEMPLATE = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "web"}]}}
WORKLOAD = {"selector": {"matchLabels": {"app": "web"}}, "template": TEMPLATE}
OBJECTS: dict[str, Object] = {
    f"/apis/apps/v1{NAMESPACE}/deployments": {**WORKLOAD, "replicas": 3},
    f"/apis/apps/v1{NAMESPACE}/statefulsets": WORKLOAD,
    f"/apis/apps/v1{NAMESPACE}/daemonsets": WORKLOAD,
    f"/apis/batch/v1{NAMESPACE}/jobs": {"template": {"spec": {**TEMPLATE["spec"], "restartPolicy": "Never"}}},
    f"/apis/policy/v1{NAMESPACE}/poddisruptionbudgets": {"selector": WORKLOAD["selector"], "minAvailable": 1},
    f"/api/v1{NAMESPACE}/services": {"selector": {"app": "web"}, "ports": [{"port": 80}]},
}
THINGS = {
    "group": "demo.example",
    "scope": "Namespaced",
    "names": {"plural": "things", "kind": "Thing"},
    "versions": [
        {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    ],
}


class Scenario:
    """Gives the controllers work, and waits for its results."""

    def __init__(self, running: plane.Plane, client: RestClient) -> None:
        self._running, self._client = running, client

    async def request(self, method: str, path: str, body: Object | None = None) -> Any:
        data = None if body is None else orjson.dumps(body)
        response = await self._client.raw(
            method, path, body=data, headers={"Content-Type": "application/json"}
        )
        assert response.status < 300 or (method, response.status) == ("GET", 404), response.content
        return orjson.loads(response.content) if response.status < 300 else None

    async def until(self, path: str, holds: Callable[[Any], object]) -> None:
        for _ in range(600):
            assert not self._running.died(), [self._running.last_words(each) for each in self._running.died()]
            if holds(found := await self.request("GET", path)):
                return
            await asyncio.sleep(0.3)
        raise AssertionError(f"{path} is still {found}\n{self._running.last_words('controllers')}")

    async def schedule_pods(self) -> None:
        capacity = {"cpu": "4", "memory": "8Gi", "pods": "110"}
        status = {
            "capacity": capacity,
            "allocatable": capacity,
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        await self.request("POST", "/api/v1/namespaces", {"metadata": {"name": "demo"}})
        await self.until(f"/api/v1{NAMESPACE}/serviceaccounts/default", bool)
        await self.request("POST", "/api/v1/nodes", {"metadata": {"name": "node"}, "status": status})
        for path, spec in OBJECTS.items():
            await self.request("POST", path, {"metadata": {"name": "web"}, "spec": spec})
        await self.until(
            f"/api/v1{NAMESPACE}/pods?fieldSelector=spec.nodeName=node", lambda pods: len(pods["items"]) == 6
        )
        await self.until(
            f"/apis/discovery.k8s.io/v1{NAMESPACE}/endpointslices", lambda slices: slices["items"]
        )
        # The real controller misses a pod that is created while it first counts, until its next full resync.
        quota = {"metadata": {"name": "web"}, "spec": {"hard": {"pods": "50"}}}
        await self.request("POST", f"/api/v1{NAMESPACE}/resourcequotas", quota)
        await self.until(
            f"/api/v1{NAMESPACE}/resourcequotas/web",
            lambda quota: quota["status"].get("used") == {"pods": "6"},
        )

    async def collect_garbage(self) -> None:
        """The collector watches only metadata, also of custom kinds."""
        things, owned = f"/apis/demo.example/v1{NAMESPACE}/things", f"/api/v1{NAMESPACE}/configmaps"
        await self.until(things, bool)
        kind = {"apiVersion": "demo.example/v1", "kind": "Thing"}
        thing = await self.request("POST", things, {**kind, "metadata": {"name": "owner"}})
        owner = {**kind, "name": "owner", "uid": thing["metadata"]["uid"]}
        large = {"text": "hardway " * 40_000}
        await self.request(
            "POST", owned, {"metadata": {"name": "owned", "ownerReferences": [owner]}, "data": large}
        )
        await self.request("DELETE", f"{things}/owner")
        await self.until(f"{owned}/owned", lambda found: found is None)
        await self.request("DELETE", f"/api/v1{NAMESPACE}")
        await self.request("DELETE", f"/api/v1{NAMESPACE}/pods?gracePeriodSeconds=0")  # there is no kubelet
        await self.until(f"/apis/apps/v1{NAMESPACE}/deployments/web", lambda found: found is None)


def with_client(running: plane.Plane, work: Callable[[Scenario], Awaitable[object]]) -> None:
    async def main() -> None:
        async with RestClient.from_kubeconfig(running.admin) as client:
            await work(Scenario(running, client))

    asyncio.run(main())


@pytest.mark.needs("kube-controller-manager", "kube-scheduler")
def test_the_real_controllers_and_scheduler_work_and_decode_every_response() -> None:
    crd = {"metadata": {"name": "things.demo.example"}, "spec": THINGS}
    with plane.running(real=("controllers", "scheduler")) as running:
        with_client(running, lambda scenario: scenario.request("POST", CRDS, crd))
        # The manager would make a folder for plugins below /usr. The node sends no heartbeats.
        plugins = str(running.directory / "plugins")
        running.start_controllers(flex_volume_plugin_dir=plugins, node_monitor_grace_period="1h")
        running.start_scheduler()
        assert_real_process("kube-controller-manager", running.processes["controllers"].pid)
        assert_real_process("kube-scheduler", running.processes["scheduler"].pid)
        with_client(running, Scenario.schedule_pods)
        with_client(running, Scenario.collect_garbage)
        logs = {name: (running.directory / f"{name}.log").read_text() for name in running.processes}
    lines = (logs["controllers"] + logs["scheduler"]).splitlines()
    assert [line for line in lines if DECODE_ERRORS.search(line)] == []
    assert "Traceback" not in logs["apiserver"]


@pytest.mark.needs("client-go")
@pytest.mark.fork_group("client-go")  # two forks would both compile it
def test_every_measure_of_the_go_client_runs() -> None:
    program = goclient.build()

    async def measure(running: plane.Plane) -> list[float]:
        await goclient.run(program, running, "prepare", 1000)
        once = {name: argument for _, name, argument in real.GO.values()}
        return [await goclient.run(program, running, *each) for each in once.items()]

    with plane.running() as running:
        assert min(asyncio.run(measure(running))) > 0
        assert "Traceback" not in (running.directory / "apiserver.log").read_text()
