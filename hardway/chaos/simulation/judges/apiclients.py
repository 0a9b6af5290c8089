"""The judges' clients of the API. They write, read and watch at each API server, and record the responses."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from http import HTTPStatus
from random import Random

import orjson

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.load.api import FAILURES
from hardway.chaos.simulation.judges.etcdclients import Listener
from hardway.chaos.simulation.judges.history import History, describe
from hardway.chaos.simulation.judges.responses import Query, Read, Response, WatchStep, Write
from hardway.chaos.simulation.judges.rules.lifecycle import DEFINITION, PROBE, served_versions
from hardway.chaos.simulation.user.actions import RESOURCES, WIDGETS
from hardway.chaos.simulation.user.manifests import WIDGET_VERSIONS
from kubeclient.resources import CONFIGMAPS, GVR
from kubeclient.rest import RestClient

NAMESPACE = "default"
INTERVAL = 4.0  # seconds between two rounds of writes and reads
IDLE_INTERVAL = 20.0  # the same, once nothing has happened for that long
TIMEOUT = 5.0
READ_TIMEOUT = 15.0  # longer than a server waits for etcd, so that we see what it responds then
WATCH_SECONDS = 20  # watches are short, so that they are often resumed
FARTHEST_BACK = 60  # changes of one kind, for the start of a watch
MAX_WAITING = 5000  # responses that wait for the history

THE_PROBE = Query("ConfigMap", NAMESPACE, PROBE)
QUERIES = (
    Query("ConfigMap", labels={"parity": "0"}),
    Query("Pod", labels={"tier": "front"}),
    Query("Pod", node="worker-0"),
    Query("ConfigMap", NAMESPACE),
    Query("Lease"),
    Query("EndpointSlice"),
)
WATCHED = QUERIES[:3]


@contextlib.asynccontextmanager
async def _attempt(timeout_seconds: float = TIMEOUT) -> AsyncIterator[None]:
    """Under faults a request may fail. Only a wrong response is a violation."""
    with contextlib.suppress(*FAILURES):
        async with asyncio.timeout(timeout_seconds):
            yield


def _label_selector(query: Query) -> str:
    return ",".join(f"{key}={value}" for key, value in query.labels.items())


def _field_selector(query: Query) -> str:
    return f"spec.nodeName={query.node}" if query.node else ""


class ApiClients:
    """`servers` has one client for each API server, by its host."""

    def __init__(
        self,
        servers: Mapping[str, RestClient],
        history: History,
        random: Random,
        listener: Listener,
    ) -> None:
        self._servers = servers
        self._history = history
        self._random = random
        self._listener = listener
        self._waiting: deque[Response] = deque(maxlen=MAX_WAITING)
        self._acknowledged = 0  # the highest revision of a write

    async def run(self, is_idle: Callable[[], bool]) -> None:
        async with asyncio.TaskGroup() as group:
            for query in WATCHED:
                group.create_task(self._keep_watching(query), name=f"watch {query}")
            group.create_task(self._keep_reading_the_past(is_idle), name="reads of the past")
            for number in itertools.count():
                await self._write_and_read(number, group)
                await asyncio.sleep(IDLE_INTERVAL if is_idle() else INTERVAL)

    def judge_responses(self) -> None:
        """Judge the responses whose revision the history has reached."""
        for _ in range(len(self._waiting)):
            response = self._waiting.popleft()
            if max(response.revision, response.since) > self._history.revision:
                self._waiting.append(response)
            elif response.since >= self._history.oldest_revision:
                self._listener.count(response.rule)
                for problem in response.problems(self._history):
                    self._report(response.rule, response.server, problem, response.objects(self._history))

    def _report(self, rule: str, server: str, problem: str, objects: Iterable[str] = ()) -> None:
        daemon = f"{server}/apiserver"
        self._listener.report(Violation(rule, f"{daemon}: {problem}", objects=tuple(objects), daemon=daemon))

    @property
    def _floor(self) -> int:
        """A revision that etcd has certainly reached."""
        return max(self._acknowledged, self._history.revision)

    def _pick_server(self) -> str:
        return self._random.choice(list(self._servers))

    # -- writes ----------------------------------------------------------------------------------------------

    async def _write_and_read(self, number: int, readers: asyncio.TaskGroup) -> None:
        """Two writers race for one object. Then every server must show the result, however late."""
        probe = self._history.get("ConfigMap", PROBE, NAMESPACE)
        client = self._servers[self._pick_server()]
        if probe is None:
            async with _attempt():
                await client.create(CONFIGMAPS, {"metadata": {"name": PROBE}}, NAMESPACE)
            return
        async with asyncio.TaskGroup() as group:
            for key in ("left", "right"):
                group.create_task(self._write(probe, key, number))
        for server in self._servers:
            readers.create_task(self._read(server))
        async with _attempt():
            await self._try_to_destroy(client)

    async def _write(self, probe: Object, key: str, number: int) -> None:
        server = self._pick_server()
        # The value is new each time, also after a restore: a write that changes nothing is not stored.
        data = {key: str(self._random.getrandbits(32))}
        method = self._random.choice(("update", "patch", "patch", "conditional patch"))
        replaces = None if method == "patch" else o.revision_of(probe)
        metadata: Object = {"labels": {"parity": str(number % 2)}}
        if replaces:
            metadata["resourceVersion"] = str(replaces)
        earlier = list(self._waiting)
        async with _attempt():
            client = self._servers[server]
            if method == "update":
                result = await client.update(
                    CONFIGMAPS.untyped, {**probe, "data": probe.get("data", {}) | data}
                )
            else:
                result = await client.patch(
                    CONFIGMAPS.untyped, PROBE, {"metadata": metadata, "data": data}, NAMESPACE
                )
            self._acknowledged = max(self._acknowledged, o.revision_of(result))
            self._waiting.append(Write(server, data, replaces, result))
            for response in earlier:
                if response.revision >= o.revision_of(result):
                    what = (
                        f"showed revision {response.revision}, and a later write got {o.revision_of(result)}"
                    )
                    self._report(response.rule, response.server, what, [describe(probe)])

    async def _try_to_destroy(self, client: RestClient) -> None:
        """Send a request that must have no effect. The safety rules notice if it has one."""
        choices: tuple[Object, ...] = (
            {"preconditions": {"uid": "another"}},
            {"preconditions": {"resourceVersion": "1"}},
            {"dryRun": ["All"]},
        )
        await client.delete(CONFIGMAPS, PROBE, NAMESPACE, options=self._random.choice(choices))

    # -- reads -----------------------------------------------------------------------------------------------

    async def _read(self, server: str) -> None:
        async with _attempt(READ_TIMEOUT):
            if self._random.random() < 0.5:
                await self._get_probe(server)
            else:
                await self._list(server, self._random.choice(QUERIES), self._random.choice((0, 0, 4)))

    async def _get_probe(self, server: str) -> None:
        floor = self._floor
        try:
            found: Object = await self._servers[server].get(CONFIGMAPS.untyped, PROBE, NAMESPACE)
            self._waiting.append(Read(server, THE_PROBE, floor, o.revision_of(found), [found]))
        except errors.StatusError as error:
            if errors.is_not_found(error):
                self._waiting.append(Read(server, THE_PROBE, floor, floor, []))

    async def _list(
        self, server: str, query: Query, limit: int = 0, resource: GVR | None = None, pause: float = 0.0
    ) -> int:
        """List all pages, and return their revision. Raises the errors of a request.

        With a `pause` after the first page, any server gets the request for the next.
        """
        floor, token = self._floor, None
        pages: list[Object] = []
        while token or not pages:
            page = await self._servers[server].list(
                resource or RESOURCES[query.kind],
                query.namespace,
                label_selector=_label_selector(query),
                field_selector=_field_selector(query),
                limit=limit,
                continue_=token,
            )
            pages.append(page)
            token = page["metadata"].get("continue")
            if token and pause and len(pages) == 1:
                await asyncio.sleep(pause)
                server = self._pick_server()
        revision = o.revision_of(pages[0])
        items = [item for page in pages for item in page["items"]]
        self._waiting.append(Read(server, query, floor, revision, items))
        return revision

    async def _keep_reading_the_past(self, is_idle: Callable[[], bool]) -> None:
        """These requests reach the edges of the watch cache's window, and of etcd's history."""
        while True:
            await asyncio.sleep(IDLE_INTERVAL if is_idle() else INTERVAL)
            server, query = self._pick_server(), self._random.choice(QUERIES)
            with contextlib.suppress(*FAILURES):
                async with asyncio.timeout(WATCH_SECONDS):
                    if self._history.restored_at > 0:
                        await self._list(server, query)  # only this makes sure that the server has noticed
                    await self._random.choice((self._list_at_version, self._list_by_watch))(server, query)
                    with contextlib.suppress(errors.StatusError):
                        await self._watch_from_the_edge(server, query)
                    await self._list(server, query, limit=4, pause=self._random.choice((0.5, 2.0, 12.0)))

    async def _list_at_version(self, server: str, query: Query) -> None:
        floor = max(self._floor - self._random.choice((0, 0, 5, 50)), self._history.oldest_revision)
        match = self._random.choice(("Exact", "NotOlderThan"))
        if content := await self._get(server, query, resourceVersion=floor, resourceVersionMatch=match):
            listed = orjson.loads(content)
            revision = floor if match == "Exact" else o.revision_of(listed)
            self._waiting.append(Read(server, query, floor, revision, listed["items"]))

    async def _list_by_watch(self, server: str, query: Query) -> None:
        """The first events of a streaming list are the state at the bookmark that follows them."""
        floor = self._floor
        params = {"watch": True, "sendInitialEvents": True, "allowWatchBookmarks": True, "timeoutSeconds": 2}
        content = await self._get(server, query, **params, resourceVersionMatch="NotOlderThan")
        items: list[Object] = []
        position = 0
        for event in map(orjson.loads, content.splitlines()):
            if event["type"] == "ERROR":
                return
            if position:
                self._waiting.append(WatchStep(server, query, position, event["type"], event["object"]))
            elif event["type"] == "BOOKMARK":
                self._waiting.append(Read(server, query, floor, o.revision_of(event["object"]), items))
            else:
                items.append(event["object"])
                continue
            position = o.revision_of(event["object"])

    async def _get(self, server: str, query: Query, **params: object) -> bytes:
        """The body of the response, or nothing after an error. Raises ConnectionFailed."""
        params |= {"labelSelector": _label_selector(query), "fieldSelector": _field_selector(query)}
        path = RESOURCES[query.kind].path(query.namespace)
        response = await self._servers[server].raw("GET", path, params=params)
        return response.content if response.status == HTTPStatus.OK else b""

    async def _watch_from_the_edge(self, server: str, query: Query) -> None:
        """A server that refuses an old revision names its oldest one. A watch from there misses nothing."""
        query = Query(query.kind)
        changes = self._history.changes_between(query.kind, 0, self._history.revision)
        if not changes:
            return
        start = self._random.choice(changes[-FARTHEST_BACK:]).revision - 1
        try:
            await self._read_first_event(server, query, start)
        except errors.StatusError as error:
            if oldest := re.search(r"too old resource version: \d+ \((\d+)\)", str(error)):
                await self._read_first_event(server, query, int(oldest[1]) - self._random.choice((0, 1)))

    async def _read_first_event(self, server: str, query: Query, start: int) -> None:
        client = self._servers[server]
        events = client.watch(RESOURCES[query.kind], resource_version=str(start), timeout_seconds=2)
        async with contextlib.aclosing(events):
            if event := await anext(events, None):
                self._waiting.append(WatchStep(server, query, start, event.type, event.object))

    async def read_everything(self) -> None:
        """List each kind at each server, while no CRD changes. Raises the errors of a request."""
        stored = {obj["kind"] for obj in self._history.everything()}
        stored |= {change.kind for change in self._history.changes}
        for server in self._servers:
            for kind in sorted(stored & RESOURCES.keys() - {WIDGETS.kind}):
                await self._list(server, Query(kind))
            for version in WIDGET_VERSIONS:
                await self._read_widgets(server, WIDGETS._replace(version=version))

    async def _read_widgets(self, server: str, resource: GVR) -> None:
        is_served = resource.api_version in served_versions(self._history)
        for path in (f"/apis/{resource.api_version}", resource.path()):
            response = await self._servers[server].raw("GET", path)
            if response.status == (404 if is_served else 200):
                what = f"{path} returns {response.status}, which contradicts the CRD"
                self._report(Read.rule, server, what, [f"{DEFINITION} {WIDGETS.qualified}"])
        if is_served:
            await self._list(server, Query(WIDGETS.kind), resource=resource)

    # -- watches ---------------------------------------------------------------------------------------------

    async def _keep_watching(self, query: Query) -> None:
        """Watch as an informer does, but resume at any server, and only after some changes were missed."""
        position = 0
        while True:
            server = self._pick_server()
            try:
                position = position or await self._list(server, query)
                events = self._servers[server].watch(
                    RESOURCES[query.kind],
                    resource_version=str(position),
                    label_selector=_label_selector(query),
                    field_selector=_field_selector(query),
                    timeout_seconds=WATCH_SECONDS,
                )
                async with contextlib.aclosing(events):
                    async for event in events:
                        self._waiting.append(WatchStep(server, query, position, event.type, event.object))
                        position = o.revision_of(event.object)
            except FAILURES as error:
                if errors.is_gone(error):
                    position = 0
            await asyncio.sleep(self._random.choice((0.5, INTERVAL, WATCH_SECONDS)))
