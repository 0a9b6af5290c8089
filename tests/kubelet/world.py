"""A kubelet with an apiserver and a runtime in memory."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Container
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from componentbase.clock import RealClock
from componentbase.http.server import serve
from componentbase.tasks import Background
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from kubelet.agent import Kubelet
from kubelet.config.file import KubeletConfig
from kubelet.config.settings import Settings
from kubelet.cri.fake import FakeRuntime
from kubelet.linux import cgroups
from kubelet.standalone import StandaloneKubelet, client_without_server
from tests.kubelet.api import KubeletApi

NODE = "/api/v1/nodes/worker-0"
DEADLINE = 30.0  # seconds for a scenario
DISK = SimpleNamespace(total=100 << 30, used=50 << 30, free=50 << 30)  # the machine's may be nearly full


class World:
    """An apiserver, a runtime, and a kubelet that tests can stop and start."""

    def __init__(self, tmp_path: Path) -> None:
        self.root = tmp_path
        self.config = KubeletConfig(static_pod_path=str(tmp_path / "manifests"))
        self.api = KubeletApi()
        self.runtime = FakeRuntime(RealClock().now, pullable={"pullable:1"})
        self.runtime.add_images(["busybox:1.36"])
        self.kubelet: Kubelet | None = None
        self._group: asyncio.TaskGroup
        self._tasks: list[asyncio.Task[None]] = []
        self.port = 0
        self.serves_device_plugins = False
        self.standalone = False
        self.sweeps: list[Container[str]] = []  # the pods whose cgroups each sweep keeps

    async def start(self) -> None:
        """Start the kubelet, or start it again as a new process would."""
        self._tasks.append(self._group.create_task(self._run()))

    async def _run(self) -> None:
        settings = Settings(
            self.config,
            "worker-0",
            ("10.240.0.20",),
            self.root,
            str(self.root / "logs"),
            log_links=str(self.root / "links"),
            login_files=(self.root / "config.json",),
        )
        target = Target(f"http://127.0.0.1:{self.port}")
        agent = StandaloneKubelet if self.standalone else Kubelet
        client = client_without_server() if self.standalone else RestClient(target)
        async with client, Background("kubelet") as tasks:
            self.kubelet = agent(settings, client, self.runtime, RealClock(), tasks)
            if self.serves_device_plugins:
                tasks.spawn("devices", self.kubelet.serve_device_plugins())
            await self.kubelet.run()

    async def kill(self) -> None:
        """Stop the kubelet without a graceful shutdown."""
        task = self._tasks.pop()
        task.cancel()
        await asyncio.wait([task])

    async def restart(self) -> None:
        """Kill the kubelet, and wait until the next one has found its pods and has nothing left to do."""
        await self.kill()
        self.kubelet = None
        await self.start()
        while not self._is_settled():  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    def _is_settled(self) -> bool:
        if self.kubelet is None or not self.kubelet.pod_informer.synced:
            return False
        works = self.kubelet.workers._work.values()
        return bool(works) and all(work.running_sync is None and not work.wake.is_set() for work in works)

    async def play(self, scenario: Callable[[World], Awaitable[None]]) -> None:
        """Run a scenario. The kubelet neither makes nor removes cgroups of the machine."""
        with (
            mock.patch.multiple(
                cgroups, apply=lambda *_: None, sweep=lambda _, keep: self.sweeps.append(keep)
            ),
            mock.patch("shutil.disk_usage", lambda _: DISK),
        ):
            await self._play(scenario)

    async def _play(self, scenario: Callable[[World], Awaitable[None]]) -> None:
        async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as self._group:
            listening: asyncio.Future[int] = asyncio.get_running_loop().create_future()
            server = self._group.create_task(
                serve(self.api, port=0, on_listening=listening.set_result, shutdown_grace=0.1)
            )
            self.port = await listening
            await self.start()
            await scenario(self)
            while self._tasks:
                await self.kill()
            server.cancel()

    async def pod(self, name: str, **spec: Any) -> dict[str, Any]:
        """Create a pod. Its default container mounts all volumes."""
        containers: list[dict[str, Any]] = [
            {"name": "c", "image": "busybox:1.36", "command": ["sleep", "1000"]}
        ]
        if "volumes" in spec:
            containers[0]["volumeMounts"] = [
                {"name": v["name"], "mountPath": f"/{v['name']}"} for v in spec["volumes"]
            ]
        body = {"nodeName": "worker-0", "containers": containers, **spec}
        return await self.api.add_pod({"metadata": {"name": name}, "spec": body})

    async def change(self, name: str, **spec: Any) -> None:
        """Replace fields of a pod's spec, as a new generation."""
        held = self.api.pod(name)
        assert held is not None
        metadata = {**held["metadata"], "generation": held["metadata"].get("generation", 1) + 1}
        changed = {**held, "metadata": metadata, "spec": {**held["spec"], **spec}}
        await self.api.write(f"/api/v1/namespaces/default/pods/{name}", changed)

    def statuses(self, name: str) -> list[dict[str, Any]]:
        """Every status that the pod has had."""
        return [obj.get("status", {}) for _, path, obj in self.api.history if path.endswith(f"/pods/{name}")]

    def running(self, container: str) -> str:
        """The id of the running container of this name; "" if there is none."""
        return next((id for id in self.living() if self.runtime.config_of(id).metadata.name == container), "")

    def status(self, name: str) -> dict[str, Any]:
        held = self.api.pod(name)
        return dict(held["status"]) if held else {}

    def container(self, name: str) -> dict[str, Any]:
        statuses = self.status(name).get("containerStatuses") or [{"state": {}}]
        return dict(statuses[0])

    def condition(self, path: str, kind: str, field: str = "status") -> str:
        held = self.api.objects.get(path, {}).get("status", {}).get("conditions", [])
        return next((str(c.get(field, "")) for c in held if c["type"] == kind), "")

    async def until_ready(self, name: str) -> None:
        path = f"/api/v1/namespaces/default/pods/{name}"
        await self.api.until(lambda: self.condition(path, "Ready") == "True")

    def living(self) -> list[str]:
        """The ids of the running containers."""
        return [call for call, status in self.runtime._containers.items() if status.state == 1]
