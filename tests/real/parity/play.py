"""Plays scenarios on one node of a running cluster."""

# ruff: noqa: ASYNC110 - it polls, as a user would

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery.objects import Object
from kubeclient.informer import Informer
from kubeclient.resources import CONFIGMAPS, EVENTS, GVR, NAMESPACES, NODES, PODS, SECRETS
from kubeclient.rest import STRATEGIC, ConnectionFailed, RestClient
from tests.real.parity import image, observe
from tests.real.parity.tables import SHARED, Result, Scenario, container, recorded

TIMEOUT = 300.0  # seconds for one step; the real kubelet refreshes volumes only every 90
SETTLE = 2.0  # seconds for the last events of a pod
LATE = 90.0  # seconds for the events that the record has; a kubelet sends them one by one
AT_ONCE = 8  # pods that are starting
JOURNALS = "/var/log/parity"
ANYTHING = {"accept": "*/*"}
GATE = "/tmp/{namespace}-gate"  # a directory of the node. It gets `down` and `up`, for containers to see
RECOVERY = 10.0  # seconds in which a kubelet syncs its pods after an outage
SLICES = GVR("discovery.k8s.io", "v1", "endpointslices", True, "EndpointSlice")

Hardway = Callable[..., Awaitable[object]]


@dataclass
class Stage:
    """A namespace and a node, on which the scenarios of one table play side by side."""

    client: RestClient
    node: str
    hardway: Hardway
    namespace: str
    pods: Informer
    events: Informer
    together: asyncio.Barrier
    starting: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(AT_ONCE))

    async def create(self, obj: Object) -> None:
        group, _, version = obj.get("apiVersion", "v1").rpartition("/")
        kind = obj["kind"].lower()
        everywhere = obj["kind"] in ("PersistentVolume", "RuntimeClass")
        gvr = GVR(
            group, version, f"{kind}es" if kind.endswith("s") else f"{kind}s", not everywhere, obj["kind"]
        )
        body = {"apiVersion": "v1", **obj}
        await self.client.create(gvr, body, None if everywhere else self.namespace)

    async def offer(self, resource: str, amount: str | None) -> None:
        """Set an extended resource of the node, and wait until its kubelet has made it allocatable."""
        await self.client.patch(
            NODES, self.node, {"status": {"capacity": {resource: amount}}}, subresource="status"
        )
        async with asyncio.timeout(TIMEOUT):
            while (await self.client.get(NODES, self.node))["status"]["allocatable"].get(resource) != amount:
                await asyncio.sleep(1.0)

    async def switch(self, verb: str, unit: str) -> None:
        """Stop or start a unit of the node, or of the cluster's only controller."""
        await self.hardway(verb, self.node if unit in ("kubelet", "containerd") else "controller-0", unit)


class Player:
    """Plays one scenario. A step is a condition to wait for (`observe.holds`), or `{method: argument}`."""

    def __init__(self, stage: Stage, scenario: Scenario, record: Result) -> None:
        self._awaited = set(scenario.expected(record).get("events", "").split())
        self._stage, self._scenario, self._client = stage, scenario, stage.client
        self._where = scenario.name, stage.namespace
        self._seen: Object | None = None
        self._result: Result = {}
        self._looks = 0

    async def play(self) -> Result:
        offered = self._filled(self._scenario.given.get("offers"))
        if offered is None:
            return await self._play()
        await self._stage.offer(offered, "1")
        result = await self._play()
        await self._stage.offer(offered, None)
        return result

    async def _play(self) -> Result:
        first, *rest = self._filled(self._scenario.steps)
        async with self._stage.starting:
            for obj in self._filled(self._scenario.given.get("objects", ())):
                await self._stage.create(obj)
            if {"begin": None} not in rest:
                await self.begin(None)
            await self._take(first)
        for step in rest:
            await self._take(step)
        if self._seen is not None:
            self._result |= observe.look(self._seen)
            for each in observe.containers(self._seen):
                if each.get("containerID") and (text := await self._log(each["name"])):
                    self._result[f"{each['name']}.log"] = text
        if JOURNALS in json.dumps(self._scenario.given):
            self._result["journal"] = await self._journal()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LATE):
                while not self._awaited <= set(observe.reasons(self._events()).split()):
                    await asyncio.sleep(0.5)
        await asyncio.sleep(SETTLE)
        self._result["events"] = observe.reasons(self._events())
        await self._client.raw("DELETE", self._path(), params={"gracePeriodSeconds": "1"})
        return self._result

    def _filled(self, value: Any) -> Any:
        text, stage = json.dumps(value), self._stage
        for word, meaning in (
            ("name", self._scenario.name),
            ("node", stage.node),
            ("namespace", stage.namespace),
        ):
            text = text.replace(f"{{{word}}}", meaning)
        return json.loads(text)

    def _path(self, subresource: str | None = None) -> str:
        return PODS.path(self._stage.namespace, self._scenario.name, subresource)

    def _events(self) -> list[Object]:
        found = self._stage.events.store.by_index("pod", self._scenario.name)
        return [each for each in found if (each.get("source") or {}).get("component") == "kubelet"]

    def _pod(self) -> Object | None:
        return self._stage.pods.store.get(f"{self._stage.namespace}/{self._scenario.name}")

    async def _take(self, step: Any) -> None:
        ((method, argument),) = step.items() if isinstance(step, dict) else [("until", step)]
        try:
            async with asyncio.timeout(None if method in ("stop", "start", "taints") else TIMEOUT):
                await getattr(self, method)(argument)
        except TimeoutError:
            self._result.setdefault("never", observe.neutral(str(step)))
            self._seen = self._pod()

    async def _text(self, path: str, **params: str) -> str:
        while True:
            with contextlib.suppress(ConnectionFailed):
                response = await self._client.raw("GET", path, params=params, headers=ANYTHING)
                if response.status < 500:
                    return (
                        observe.neutral(response.content.decode(errors="replace"))
                        if response.status == 200
                        else ""
                    )
            await asyncio.sleep(1.0)

    async def _log(self, name: str) -> str:
        async with asyncio.timeout(TIMEOUT):
            return await self._text(self._path("log"), container=name)

    async def _journal(self) -> str:
        """The text that the pod wrote to a file of the node. It outlives the pod."""
        name, namespace = self._where
        async with asyncio.timeout(TIMEOUT):
            return await self._text(
                f"/api/v1/nodes/{self._stage.node}/proxy/logs/parity/{namespace}/{name}/j"
            )

    # -- steps -----------------------------------------------------------------------------------------------

    async def begin(self, _: None) -> None:
        """Create the pod. Without this step, that comes first."""
        await self._stage.create(self._filled(self._scenario.pod("{node}")))

    async def load(self, _: None) -> None:
        """Give the cluster the image `parity:1`."""
        with tempfile.NamedTemporaryFile(suffix=".tar") as file:
            file.write(await asyncio.to_thread(image.archive))
            file.flush()
            await self._stage.hardway("load", file.name)

    async def until(self, condition: str) -> None:
        while not observe.holds(condition, pod := self._pod(), self._events()):
            await asyncio.sleep(0.1)
        if condition.startswith("event"):  # the status may follow
            await asyncio.sleep(SETTLE)
            pod = self._pod()
        self._seen = pod

    async def logs(self, text: str) -> None:
        """Wait until `c` has written this text."""
        while text not in await self._log("c"):
            await asyncio.sleep(1.5)
        self._seen = self._pod()

    async def wrote(self, text: str) -> None:
        """Wait until the journal has this text."""
        while text not in await self._journal():
            await asyncio.sleep(1.0)

    async def told(self, text: str) -> None:
        """Wait for an event with this text, and add its message to the result."""
        while not (found := [each["message"] for each in self._events() if text in each["message"]]):
            await asyncio.sleep(0.2)
        self._result["told"] = observe.neutral(found[0])
        self._seen = self._pod()

    async def endpoints(self, wanted: str) -> None:
        """Wait until the scenario's Service has endpoints with these conditions; add them to the result."""
        name, namespace = self._where
        while True:
            slices = await self._client.list(
                SLICES, namespace, label_selector=f"kubernetes.io/service-name={name}"
            )
            conditions, about = observe.endpoints(slices["items"])
            if conditions == wanted:
                break
            await asyncio.sleep(0.5)
        self._looks += 1
        self._result[f"{self._looks} endpoints"] = f"{conditions}: {about}"

    async def look(self, _: None) -> None:
        """Add the status that the last wait has seen to the result."""
        self._looks += 1
        self._result |= {
            f"{self._looks} {key}": value for key, value in observe.look(self._seen or {}).items()
        }

    async def pause(self, seconds: float) -> None:
        """Give a kubelet the time to do what it must not do."""
        await asyncio.sleep(seconds)
        self._seen = self._pod()

    async def previous(self, _: None) -> None:
        self._result["previous"] = await self._text(self._path("log"), container="c", previous="true")

    async def touch(self, path: str) -> None:
        """Create a file in `c`."""
        name, namespace = self._where
        run = f"/api/v1/nodes/{self._stage.node}/proxy/run/{namespace}/{name}/c"
        await self._client.raw("POST", run, params={"cmd": f"touch {path}"}, headers=ANYTHING)

    async def delete(self, grace: int | None) -> None:
        await self._client.delete(
            PODS, *self._where, options={} if grace is None else {"gracePeriodSeconds": grace}
        )

    async def patch(self, change: Object, subresource: str | None = None) -> None:
        name, namespace = self._where
        new = await self._client.patch(
            PODS, name, change, namespace, content_type=STRATEGIC, subresource=subresource
        )
        while int((self._pod() or new)["metadata"]["resourceVersion"]) < int(
            new["metadata"]["resourceVersion"]
        ):
            await asyncio.sleep(0.1)

    async def status(self, change: Object) -> None:
        await self.patch({"status": change}, "status")

    async def resize(self, resources: Object) -> None:
        """Change the resources of containers, given by name."""
        kinds = {name: "containers" if name == "c" else "initContainers" for name in resources}
        await self.patch(
            {"spec": {kinds[n]: [{"name": n, "resources": r}] for n, r in resources.items()}}, "resize"
        )

    async def debug(self, given: Object) -> None:
        added = container({"name": "debug", **given}, [])
        await self.patch({"spec": {"ephemeralContainers": [added]}}, "ephemeralcontainers")

    async def create(self, obj: Object) -> None:
        await self._stage.create(obj)

    async def change(self, data: dict[str, Object | None]) -> None:
        """Patch the `data` of the scenario's own ConfigMap or Secret; None deletes the object."""
        ((resource, content),) = data.items()
        gvr, (name, namespace) = {"configmaps": CONFIGMAPS, "secrets": SECRETS}[resource], self._where
        if content is None:
            await self._client.delete(gvr, name, namespace)
        else:
            await self._client.patch(gvr, name, {"data": content}, namespace)
        await self.patch({"metadata": {"annotations": {"changed": "yes"}}})  # makes the real kubelet sync now

    async def host(self, script: str) -> None:
        """Run a script on the node."""
        await self._stage.hardway("exec", self._stage.node, "--", "timeout", "200", "sh", "-c", script)

    async def taints(self, taints: list[Object]) -> None:
        """Set the node's taints, when all scenarios of the table have come to this step."""
        if await self._stage.together.wait() == 0:
            await self._client.patch(NODES, self._stage.node, {"spec": {"taints": taints}})
            await asyncio.sleep(RECOVERY + SETTLE)
        await self._stage.together.wait()

    async def stop(self, unit: str) -> None:
        """Begin an outage, when all scenarios of the table have come to this step."""
        if await self._stage.together.wait() == 0:
            await self._stage.switch("stop", unit)
            await self.host(self._filled(f"mkdir -p {GATE}; touch {GATE}/down; sleep 5"))
        await self._stage.together.wait()

    async def start(self, unit: str) -> None:
        """End the outage in the same way."""
        if await self._stage.together.wait() == 0:
            await self.host(self._filled(f"touch {GATE}/up"))
            await self._stage.switch("start", unit)
            async with asyncio.timeout(TIMEOUT):
                while not await self._text(f"/api/v1/nodes/{self._stage.node}/proxy/pods"):
                    await asyncio.sleep(1.0)
            await asyncio.sleep(RECOVERY)
        await self._stage.together.wait()


@contextlib.asynccontextmanager
async def _stage(client: RestClient, node: str, hardway: Hardway, players: int) -> AsyncIterator[Stage]:
    namespace = f"parity-{secrets.token_hex(3)}"
    await client.create(
        NAMESPACES, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}
    )
    pods, events = (Informer(client, gvr, namespace=namespace) for gvr in (PODS, EVENTS))
    events.add_index("pod", lambda event: [event["involvedObject"]["name"]])
    stage = Stage(client, node, hardway, namespace, pods, events, asyncio.Barrier(players))
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(informer.run()) for informer in (pods, events)]
        account = f"/api/v1/namespaces/{namespace}/serviceaccounts/default"
        async with asyncio.timeout(TIMEOUT):
            while (await client.raw("GET", account)).status != 200:
                await asyncio.sleep(0.2)
        for obj in SHARED:
            await stage.create(obj)
        yield stage
        for task in tasks:
            task.cancel()
    await client.delete(NAMESPACES, namespace)


async def play(
    kubeconfig: str,
    node: str,
    scenarios: Sequence[Scenario],
    hardway: Hardway,
    reported: Callable[[Scenario, Result], None] = lambda *_: None,
) -> dict[str, Result]:
    """Play scenarios side by side. Returns their results by name; `reported` gets each at once."""

    async def one(scenario: Scenario) -> Result:
        try:
            result = await Player(stage, scenario, records[scenario.table].get(scenario.name, {})).play()
        except Exception as error:  # the others go on
            result = {"never": f"{type(error).__name__}: {error}"}
            await stage.together.abort()
        reported(scenario, result)
        return result

    records = {table: recorded(table) for table in {each.table for each in scenarios}}
    async with (
        RestClient.from_kubeconfig(kubeconfig) as client,
        _stage(client, node, hardway, len(scenarios)) as stage,
    ):
        results = await asyncio.gather(*map(one, scenarios))
    return {each.name: result for each, result in zip(scenarios, results, strict=True)}
