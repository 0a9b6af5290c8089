"""API clients that write, read and watch through every API server, and record the responses for checking."""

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
from hardway.simulation.judges.etcdclients import Listener
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.responses import Query, Read, Response, WatchStep, Write
from hardway.simulation.judges.rules.lifecycle import DEFINITION, PROBE, served_versions
from hardway.simulation.user.actions import RESOURCES, WIDGETS
from hardway.simulation.user.manifests import WIDGET_VERSIONS
from kubeclient.resources import CONFIGMAPS, GVR
from kubeclient.rest import RestClient

NAMESPACE = "default"
INTERVAL = 4.0  # seconds between two rounds of writes and reads
IDLE_INTERVAL = 20.0  # the interval once the cluster has been idle for this long
TIMEOUT = 5.0
READ_TIMEOUT = 15.0  # longer than the API server's etcd timeout, so that its error response is observed
WATCH_SECONDS = 20  # watches are short, so that they are often resumed
FARTHEST_BACK = 60  # how many changes of one kind back a watch may start
MAX_WAITING = 5000  # responses that cannot be checked until the history reaches their revision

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
    """Run the block with a timeout and ignore request failures.

    Requests may fail during a fault. Only an incorrect response is a violation.
    """
    with contextlib.suppress(*FAILURES):
        async with asyncio.timeout(timeout_seconds):
            yield


def _label_selector(query: Query) -> str:
    return ",".join(f"{key}={value}" for key, value in query.labels.items())


def _field_selector(query: Query) -> str:
    return f"spec.nodeName={query.node}" if query.node else ""


class ApiClients:
    """Sends test requests to the API servers and checks the responses against etcd's history.

    `servers` maps each host to a client for its API server.
    """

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
        self._acknowledged = 0  # the highest revision of an acknowledged write

    async def run(self, is_idle: Callable[[], bool]) -> None:
        async with asyncio.TaskGroup() as group:
            for query in WATCHED:
                group.create_task(self._keep_watching(query), name=f"watch {query}")
            group.create_task(self._keep_reading_the_past(is_idle), name="reads of the past")
            for number in itertools.count():
                await self._write_and_read(number, group)
                await asyncio.sleep(IDLE_INTERVAL if is_idle() else INTERVAL)

    def judge_responses(self) -> None:
        """Check the responses whose revision the history has reached, and keep the rest for later."""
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
        """Return a revision that etcd is known to have reached."""
        return max(self._acknowledged, self._history.revision)

    def _pick_server(self) -> str:
        return self._random.choice(list(self._servers))

    # -- writes ----------------------------------------------------------------------------------------------

    async def _write_and_read(self, number: int, readers: asyncio.TaskGroup) -> None:
        """Send two concurrent writes to one ConfigMap, and then read from every API server.

        Each response must include the acknowledged writes, no matter how late it arrives.
        """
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
        # Use a new value every time, even after a restore, because a no-op write is not stored.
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
                        f"showed revision {response.revision}, but a later write got {o.revision_of(result)}"
                    )
                    self._report(response.rule, response.server, what, [describe(probe)])

    async def _try_to_destroy(self, client: RestClient) -> None:
        """Send a delete request that must have no effect.

        The safety rules report it if the object is deleted.
        """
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
        """List all pages of a query, record the result and return its revision. Request errors propagate.

        If `pause` is set, wait that long after the first page and fetch the rest from a randomly chosen
        server.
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
        """Keep requesting old revisions, to test the limits of the watch cache and of etcd's history."""
        while True:
            await asyncio.sleep(IDLE_INTERVAL if is_idle() else INTERVAL)
            server, query = self._pick_server(), self._random.choice(QUERIES)
            async with _attempt(WATCH_SECONDS):
                if self._history.restored_at > 0:
                    await self._list(server, query)  # make sure the server has noticed the restore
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
        """Send a streaming list request and record the result.

        The initial events must equal the state at the bookmark that follows them.
        """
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
        """Send a GET request for a query and return the response body, which is empty after an error status.

        Raises ConnectionFailed if the server is unreachable.
        """
        params |= {"labelSelector": _label_selector(query), "fieldSelector": _field_selector(query)}
        path = RESOURCES[query.kind].path(query.namespace)
        response = await self._servers[server].raw("GET", path, params=params)
        return response.content if response.status == HTTPStatus.OK else b""

    async def _watch_from_the_edge(self, server: str, query: Query) -> None:
        """Start a watch at an old revision, to check that it misses no event.

        If the server rejects the revision as too old, retry at or just before the oldest revision in its
        error.
        """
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
        """List every stored kind from every API server.

        CRDs must not change meanwhile, and request errors propagate.
        """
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
        """Watch a query as an informer does, but resume each watch on a random API server.

        A pause before each resumption makes the new watch catch up on missed changes.
        """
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
