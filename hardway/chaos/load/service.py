"""The test load's Deployment and Service, observed as a user would see them.

The load continuously records the ready replicas with their nodes, and whether the Service responds to a
request from each worker.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any

from apimachinery import objects as o
from deploy.inventory.workloads import is_ready
from hardway.chaos.checks.deployments import LOOK_TIMEOUT, Look, Seen
from hardway.chaos.load.api import FAILURES
from hardway.chaos.load.setup import create
from hardway.chaos.scenarios.schema import Work
from kubeclient.resources import DEPLOYMENTS, PODS, SERVICES
from kubeclient.rest import RestClient
from ociimage import ownimages

NAME = "web"
IMAGE = ownimages.BUSYBOX
LABELS = {"app": NAME}
PORT = 8080
SERVICE_PORT = 80


def deployment(
    namespace: str, replicas: int, toleration: int, *, name: str = NAME, liveness: bool = False
) -> dict[str, Any]:
    """Return the manifest of a small web server Deployment.

    Its pods are evicted from an unreachable node after `toleration` seconds instead of five minutes.
    """
    container: dict[str, Any] = {
        "name": "web",
        "image": IMAGE,
        "command": [
            "sh",
            "-c",
            "mkdir /tmp/www; hostname > /tmp/www/index.html; exec httpd -f -p 8080 -h /tmp/www",
        ],
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 2, "timeoutSeconds": 5},
    }
    if liveness:
        container["livenessProbe"] = {"httpGet": {"port": PORT}, "initialDelaySeconds": 5, "periodSeconds": 5}
    leave = [
        {"key": f"node.kubernetes.io/{taint}", "operator": "Exists", "effect": "NoExecute"}
        for taint in ("not-ready", "unreachable")
    ]
    pod = {
        "terminationGracePeriodSeconds": 0,
        "containers": [container],
        "tolerations": [{**one, "tolerationSeconds": toleration} for one in leave],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
        },
    }


def service(namespace: str) -> dict[str, Any]:
    """Return the manifest of the web server's Service."""
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": NAME, "namespace": namespace},
        "spec": {"selector": LABELS, "ports": [{"port": SERVICE_PORT, "targetPort": PORT}]},
    }


class Load:
    """Runs and monitors the test Deployment and its Service, in an existing namespace."""

    def __init__(
        self,
        client: RestClient,
        namespace: str,
        work: Work,
        *,
        workers: Sequence[str],
        responds: Callable[[str, str], Awaitable[bool]],
        liveness: bool = False,
    ) -> None:
        """Set up the load. `responds` sends one request from a worker to an address, and reports success."""
        self.seen = Seen()
        self.replicas = work.replicas
        self._client = client
        self._namespace = namespace
        self._work = work
        self._workers = workers
        self._responds = responds
        self._liveness = liveness
        self._address = ""

    async def prepare(self) -> None:
        """Create the Deployment and the Service."""
        wanted = deployment(self._namespace, self.replicas, self._work.toleration, liveness=self._liveness)
        pod = wanted["spec"]["template"]["spec"]
        pod["tolerations"] += [{"key": key, "operator": "Exists"} for key in self._work.tolerated]
        await create(self._client, DEPLOYMENTS, wanted, self._namespace)
        made = await create(self._client, SERVICES, service(self._namespace), self._namespace)
        self._address = str(made["spec"]["clusterIP"])

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Create the Deployment and the Service, and monitor them while the block runs."""
        await self.prepare()
        async with asyncio.TaskGroup() as looking:
            tasks = [looking.create_task(self._monitor_deployment(), name="deployment")]
            tasks += [
                looking.create_task(self._keep_probing(worker), name=f"service from {worker}")
                for worker in self._workers
            ]
            try:
                yield
            finally:
                for task in tasks:
                    task.cancel()

    async def _monitor_deployment(self) -> None:
        while True:
            began = time.monotonic()
            try:
                async with asyncio.timeout(LOOK_TIMEOUT):
                    self.seen.looks.append(await self.look())
            except FAILURES:
                self.seen.looks.append(Look(time.monotonic(), 0, None))
            await asyncio.sleep(max(0.05, self._work.probe_interval - (time.monotonic() - began)))

    async def look(self) -> Look:
        """Read the current state of the Deployment and its pods. Errors from the API client propagate."""
        found = await self._client.get(DEPLOYMENTS, NAME, self._namespace)
        listed = await self._client.list(PODS, self._namespace, label_selector=f"app={NAME}")
        ready = list(filter(is_ready, listed["items"]))
        nodes = {o.uid(pod): pod["spec"].get("nodeName", "") for pod in ready}
        since = {o.uid(pod): o.dig(o.condition(pod, "Ready"), "lastTransitionTime") or "" for pod in ready}
        restarts: Counter[str] = Counter()
        for pod in listed["items"]:
            for each in o.status(pod).get("containerStatuses") or ():
                restarts[pod["spec"]["nodeName"]] += each["restartCount"]
        return Look(time.monotonic(), o.status(found).get("readyReplicas", 0), nodes, restarts, since)

    async def _keep_probing(self, worker: str) -> None:
        while True:
            began = time.monotonic()
            responded = await self._responds(worker, self._address)
            self.seen.responses.append((time.monotonic(), worker, responded))
            await asyncio.sleep(max(0.05, self._work.probe_interval - (time.monotonic() - began)))
