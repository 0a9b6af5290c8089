"""The API: reads, lists, writes and watches, first with few stored objects, then with 50,000 more.

The client uses a bearer token over TLS. Pods have about 2.2 KB and are in one namespace. Three etcd members
and one apiserver run on this machine. The load comes from this process. Its client costs less than half of
the CPU that the server spends on a request. LISTs are timed to the last byte and not decoded.

    python -m bench api
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import uvloop

from apimachinery.objects import Object
from bench.harness import equalwork, plane
from bench.harness.load import Outcome, Row, calls, heading, percentile, show
from kubeclient.http1.pool import Pool
from kubeclient.resources import CONFIGMAPS, NAMESPACES, PODS, SERVICEACCOUNTS
from kubeclient.rest import RestClient
from kubeclient.transport import from_kubeconfig

SPACE, FILLER = "bench", "filler"
MIB = 1024 * 1024
PODS_SMALL, PODS_LARGE = 1_000, 5_000
STORED = 50_000
WRITES = 1_500
READS = 4_000
WATCHERS = 100
FANOUT = 200
DEADLINE = 1_800.0
# Median figures of the real kube-apiserver. For GET the target is twice as many requests.
GET = {1: 2 * 640.0, 16: 2 * 1_280.0, 64: 2 * 1_560.0}
LIST = {PODS_SMALL: 10.0, PODS_LARGE: 40.0}


def pod(index: int) -> Object:
    """A pod of about 2.2 KB, once the server has set the defaults."""
    labels = {"app": f"app-{index % 20}", "tier": "backend", "release": "bench"}
    env = [{"name": f"SETTING_{number}", "value": f"value-of-setting-{number}"} for number in range(8)]
    resources = {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}}
    container = {"name": "main", "image": "registry.example.com/team/app:1.2.3", "env": env}
    spec = {
        "nodeName": f"node-{index % 100}",
        "automountServiceAccountToken": False,
        "containers": [{**container, "resources": resources, "ports": [{"containerPort": 8080}]}],
    }
    return {"metadata": {"name": f"pod-{index:06}", "namespace": SPACE, "labels": labels}, "spec": spec}


def config(index: int, text: str = "", namespace: str = SPACE) -> Object:
    data = {"text": text or "x" * 200}
    return {"metadata": {"name": f"config-{index:06}", "namespace": namespace}, "data": data}


@contextlib.asynccontextmanager
async def caller(running: plane.Plane) -> AsyncIterator[RestClient]:
    """A client with a token. The namespaces and its service account exist."""
    async with RestClient.from_kubeconfig(running.admin) as admin:
        for name in (SPACE, FILLER):
            await admin.create(NAMESPACES, {"metadata": {"name": name}})
        await admin.create(SERVICEACCOUNTS, {"metadata": {"name": "default", "namespace": SPACE}})
    target = from_kubeconfig(await equalwork.ordinary_kubeconfig(running))
    async with RestClient(target, transport=Pool(running.server, target.context, limit=256)) as client:
        yield client


class Measurement:
    """One run of everything. `note` marks its rows, `first` is the number of its first object."""

    def __init__(self, running: plane.Plane, client: RestClient, note: str, first: int) -> None:
        self._running, self._client, self._note = running, client, note
        self._first = first

    async def everything(self, pods: int) -> None:
        await self.reads(pods)
        await self.writes()
        await self.watches()
        size = self._running.memory()["apiserver"] / MIB
        show(Row("memory of the apiserver", size, "MiB", note=self._note))

    async def reads(self, pods: int) -> None:
        for connections, target in GET.items():
            found = await calls(READS, connections, lambda n: self._get(f"pod-{n % PODS_SMALL:06}"))
            self._row(f"GET a pod, {connections} connections", found, target)
        for size in (PODS_SMALL, PODS_LARGE):
            if size <= pods:
                took = [await self._list(size) for _ in range(15)]
                target = LIST[size]
                show(Row(f"LIST {size:,} pods, p50", percentile(took, 0.5), "ms", target, False, self._note))

    async def _get(self, name: str) -> object:
        return await self._client.raw("GET", f"/api/v1/namespaces/{SPACE}/pods/{name}")

    async def _list(self, size: int) -> float:
        started = time.perf_counter()
        response = await self._client.raw("GET", f"/api/v1/namespaces/{SPACE}/pods", params={"limit": size})
        took = time.perf_counter() - started
        if (found := response.content.count(b'"kind":"Pod"')) not in (0, size):
            raise AssertionError(f"{found} of {size} pods in the list")
        return took

    async def writes(self) -> None:
        client, first = self._client, self._first
        self._first += 10 * WRITES
        one = await calls(WRITES // 4, 1, lambda n: client.create(CONFIGMAPS, config(first + WRITES + n)))
        self._row("create ConfigMap, 1 client", one, 190)
        verbs: list[tuple[str, float, Callable[[int], Awaitable[object]]]] = [
            ("create", 920, lambda n: client.create(CONFIGMAPS, config(first + n))),
            ("update", 700, lambda n: client.update(CONFIGMAPS, config(first + n, "new"))),
            ("patch", 700, lambda n: client.patch(CONFIGMAPS, _name(first + n), {"data": {"a": "b"}}, SPACE)),
            ("delete", 700, lambda n: client.delete(CONFIGMAPS, _name(first + n), SPACE)),
        ]
        for verb, target, call in verbs:
            self._row(f"{verb} ConfigMap, 32 clients", await calls(WRITES, 32, call), target)
        made = await calls(WRITES, 32, lambda n: client.create(PODS, _renamed(first + n)))
        self._row("create pod, 32 clients", made, 500)
        await calls(
            WRITES,
            32,
            lambda n: client.delete(
                PODS, _renamed(first + n)["metadata"]["name"], SPACE, options={"gracePeriodSeconds": 0}
            ),
        )

    async def watches(self) -> None:
        latency = await self._latency()
        show(
            Row("watch, create to event, p50", percentile(latency, 0.5), "ms", 3.3, False, self._note),
            Row("watch, create to event, p99", percentile(latency, 0.99), "ms", 7.5, False, self._note),
            Row(f"fan-out to {WATCHERS} watchers", await self._fanout(), "/s", 43_000, note=self._note),
        )

    async def _latency(self) -> list[float]:
        """Seconds from before the request is sent until its event arrives."""
        sent: dict[str, float] = {}
        took: list[float] = []
        async with self._watching(lambda name: took.append(time.perf_counter() - sent[name])):
            for number in range(200):
                name = f"latency-{self._first}-{number}"
                sent[name] = time.perf_counter()
                await self._client.create(CONFIGMAPS, _plain(name))
                await asyncio.sleep(0.005)
            await _until(lambda: len(took) == 200)
        self._first += 1
        return took

    @contextlib.asynccontextmanager
    async def _watching(self, seen: Callable[[str], None]) -> AsyncIterator[None]:
        since = await self._version()

        async def follow() -> None:
            events = self._client.watch(CONFIGMAPS, SPACE, resource_version=since)
            async with contextlib.aclosing(events):
                async for event in events:
                    if event.type != "BOOKMARK":
                        seen(event.object["metadata"]["name"])

        async with asyncio.TaskGroup() as group:
            task = group.create_task(follow())
            yield
            task.cancel()

    async def _fanout(self) -> float:
        """Events delivered per second, from the first write to the last delivery, not decoded."""
        since, delivered = await self._version(), Counter[int]()

        async def follow(number: int) -> None:
            path = f"/api/v1/namespaces/{SPACE}/configmaps"
            query = f"?watch=1&resourceVersion={since}&timeoutSeconds=600"
            request = self._client._request("GET", path + query)
            request.stream, request.timeout = True, 600.0
            response = await self._client._send(request)
            assert response.stream is not None
            async for chunk in response.stream:
                delivered[number] += chunk.count(b'"type":"ADDED"')

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(follow(number)) for number in range(WATCHERS)]
            await asyncio.sleep(1)
            started = time.perf_counter()
            first = self._first
            await calls(
                FANOUT, 32, lambda n: self._client.create(CONFIGMAPS, _plain(f"fan-{first}-{n}", "x" * 600))
            )
            await _until(lambda: sum(delivered.values()) >= FANOUT * WATCHERS)
            took = time.perf_counter() - started
            for task in tasks:
                task.cancel()
        self._first += 1
        return FANOUT * WATCHERS / took

    async def _version(self) -> str:
        page = await self._client.list(CONFIGMAPS, SPACE, limit=1)
        return str(page["metadata"]["resourceVersion"])

    def _row(self, measure: str, found: Outcome, target: float) -> None:
        latency = f"p50 {found.percentile(0.5):.1f} p99 {found.percentile(0.99):.1f} ms"
        show(Row(measure, found.rate, "/s", target, note=f"{latency} {self._note}".rstrip()))


def _name(index: int) -> str:
    return f"config-{index:06}"


def _plain(name: str, text: str = "x") -> Object:
    return {"metadata": {"name": name, "namespace": SPACE}, "data": {"text": text}}


def _renamed(index: int) -> Object:
    made = pod(index)
    made["metadata"]["name"] = f"new-{index:06}"
    return made


async def _until(done: Callable[[], bool]) -> None:
    async with asyncio.timeout(120):
        while not done():  # noqa: ASYNC110 - polled: thousands of events arrive
            await asyncio.sleep(0.005)


async def measure(running: plane.Plane) -> None:
    async with asyncio.timeout(DEADLINE), caller(running) as client:
        size = running.memory()["apiserver"] / MIB
        show(Row("memory of the apiserver, idle", size, "MiB", 145, more=False))
        await calls(PODS_LARGE, 32, lambda n: client.create(PODS, pod(n)))
        size = running.memory()["apiserver"] / MIB
        show(Row(f"memory of the apiserver, {PODS_LARGE:,} pods", size, "MiB", 365, more=False))
        await Measurement(running, client, "", 0).everything(PODS_LARGE)
        await calls(STORED, 64, lambda n: client.create(CONFIGMAPS, config(n, namespace=FILLER)))
        size = running.memory()["apiserver"] / MIB
        show(Row(f"memory of the apiserver, {STORED:,} more", size, "MiB", 645, more=False))
        again = Measurement(running, client, f"({STORED:,} more)", 500_000)
        await again.everything(PODS_LARGE)


# -- where the time goes -------------------------------------------------------------------------------------

PARTS: tuple[tuple[str, tuple[str, ...]], ...] = (
    ("TLS", ("/ssl.py",)),
    ("writing the response (TLS and socket)", ("RequestResponseCycle.send",)),
    ("authentication", ("apiserver/auth/authenticate", "apiserver/auth/tokens", "apiserver/request/user")),
    ("authorization", ("apiserver/auth/",)),
    ("admission", ("apiserver/admission/",)),
    ("etcd client", ("etcdlite/", "apiserver/storage/etcd", "/grpc/", "apiserver/storage/transform")),
    ("watch cache", ("apiserver/storage/",)),
    ("schema", ("apimachinery/schema", "apimachinery/codec", "apiserver/kinds/")),
    ("managed fields", ("apimachinery/managedfields", "apiserver/registry/ownership")),
    ("registry", ("apiserver/registry/", "apimachinery/")),
    (
        "REST (request info, flow control, metrics, rendering)",
        ("apiserver/rest/", "apiserver/request/", "prometheus_client/"),
    ),
    ("HTTP parsing and dispatch", ("uvicorn/", "componentbase/http")),
)
LOOP = "event loop, sockets, C threads"


def part_of(stack: list[str]) -> str:
    """The part to which the innermost known function of the stack belongs."""
    for name in stack:
        for part, marks in PARTS:
            if any(mark in name for mark in marks):
                return part
    return LOOP


def shares(profile: Path) -> dict[str, float]:
    rows = json.loads(profile.read_text())
    total = sum(row[0] for row in rows)
    found: Counter[str] = Counter()
    for count, *stack in rows:
        found[part_of(stack)] += count
    return {part: count / total for part, count in found.most_common()}


async def _one_kind(running: plane.Plane, what: str) -> float:
    """CPU seconds of the apiserver per request."""
    async with asyncio.timeout(DEADLINE), caller(running) as client:
        stored = PODS_LARGE if what == "LIST" else 500
        await calls(stored, 32, lambda n: client.create(PODS, pod(n)))
        running.processes["apiserver"].send_signal(signal.SIGUSR2)
        before, path = running.cpu()["apiserver"], f"/api/v1/namespaces/{SPACE}/pods"
        if what == "LIST":
            found = await calls(50, 1, lambda _: client.raw("GET", path))
        elif what == "GET":
            found = await calls(8_000, 16, lambda n: client.raw("GET", f"{path}/pod-{n % 500:06}"))
        else:
            found = await calls(4_000, 32, lambda n: client.create(CONFIGMAPS, config(n)))
        return (running.cpu()["apiserver"] - before) / len(found.latencies)


def profile() -> None:
    """Print the parts of the apiserver's CPU time."""
    columns: dict[str, dict[str, float]] = {}
    for what in ("GET", "create", "LIST"):
        with plane.running({"apiserver"}) as running:
            spent = uvloop.run(_one_kind(running, what))
            running.stop("apiserver")
            columns[f"{what} {1e6 * spent:,.0f} us"] = shares(running.profile("apiserver"))
    print(f"\n{'share of the apiserver CPU':58}" + "".join(f"{title:>18}" for title in columns))
    for part in [*(part for part, _ in PARTS), LOOP]:
        cells = "".join(f"{100 * column.get(part, 0.0):>16.1f} %" for column in columns.values())
        print(f"{part:58}{cells}", flush=True)


def main() -> None:
    """Print the tables."""
    heading("the API (3 etcd members, 1 apiserver, token over TLS)")
    with plane.running() as running:
        uvloop.run(measure(running))
    profile()
