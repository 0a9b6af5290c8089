"""Collects the console's data, using informers for API objects and a Watcher for hosts and etcd."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus

import orjson

from componentbase import tasks
from componentbase.backoff import Backoff
from componentbase.tasks import wait_at_most
from deploy.access.etcdmember import Member
from hardway.console import view
from hardway.console.subject import Follower, Subject
from hardway.console.timeline import Timeline, leader_of
from hardway.probes.units import AT_ONCE, HostUnits
from kubeclient.informer import Informer
from kubeclient.resources import EVENTS, NODES, PODS
from kubeclient.rest import ConnectionFailed, RestClient

POLL_INTERVAL = 1.0
PROBE_INTERVAL = 0.5
PROBE_TIMEOUT = 2.0
PROBED = "/api/v1/namespaces/default"  # an ordinary read, which fails when a client's request would


@dataclass
class Picture:
    """The console's displayed state, as JSON sections shared by all browsers. Each change bumps `version`."""

    sections: dict[str, bytes] = field(default_factory=dict)
    version: int = 0
    _versions: dict[str, int] = field(default_factory=dict)
    _changed: asyncio.Event = field(default_factory=asyncio.Event)

    def show(self, section: str, data: object) -> None:
        """Replace one section of the displayed state, and wake the waiting streams if it has changed."""
        encoded = orjson.dumps(data)
        if self.sections.get(section) == encoded:
            return
        self.version += 1
        self.sections[section], self._versions[section] = encoded, self.version
        self._changed.set()
        self._changed = asyncio.Event()

    def since(self, version: int) -> bytes:
        """Return a JSON object with the sections that changed after `version`."""
        changed = [name for name, at in self._versions.items() if at > version]
        return b"{" + b",".join(b'"%s":%s' % (name.encode(), self.sections[name]) for name in changed) + b"}"

    async def wait(self, version: int, timeout: float) -> None:
        """Wait until the state is newer than `version`, or for at most `timeout` seconds."""
        if self.version > version:
            return
        await wait_at_most(timeout, self._changed)


class Sources:
    """Polls the API server, hosts, etcd and faults to keep the console's displayed state up to date."""

    def __init__(self, cluster: Follower, client: RestClient, clock: Callable[[], float] = time.time) -> None:
        self._faults: set[str] = set()
        self.picture = Picture()
        self.timeline = Timeline()
        self._cluster, self._client, self._clock = cluster, client, clock
        self._hosts: list[HostUnits] = []
        self._members: dict[str, Member] = {}
        self._topology_changed = asyncio.Event()
        self._api_error = ""
        self._probed_at = 0.0  # the start of the latest probe of the API that has finished
        self._nodes, self._pods, self._events = (Informer(client, gvr) for gvr in (NODES, PODS, EVENTS))
        self.picture.show("cluster", {"name": self.subject.topology.name})

    @property
    def subject(self) -> Subject:
        return self._cluster.subject

    async def run(self) -> None:
        """Collect the console's data until cancelled, with a task per source so that none blocks another."""
        steps: dict[str, Callable[[], Awaitable[None]]] = {
            "topology": self.look_at_topology,
            "etcd": self.watch_members,
            "hosts": self.look_at_hosts,
            "API": self._keep_probing,
            "objects": self._look_at_objects,
            "faults": self.look_at_faults,
            "timeline": self.draw,
        }
        async with asyncio.TaskGroup() as group:
            for informer in (self._nodes, self._pods, self._events):
                group.create_task(informer.run(), name=f"informer of {informer.gvr.resource}")
            for name, step in steps.items():
                calm = Backoff(POLL_INTERVAL, 3 * POLL_INTERVAL)
                group.create_task(
                    tasks.forever(name, step, POLL_INTERVAL, backoff=calm), name=f"look at {name}"
                )

    async def look_at_topology(self) -> None:
        """Follow the commands that add or remove hosts, or start the cluster with other settings."""
        before = self.subject
        await asyncio.to_thread(self._cluster.refresh)
        if self.subject is not before:
            self._topology_changed.set()

    async def watch_members(self) -> None:
        """Publish the state of the etcd members until the topology changes."""
        self._topology_changed.clear()
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(self.subject.watcher.members(self.show_member), name="etcd members")
            await self._topology_changed.wait()
            watching.cancel()

    async def look_at_hosts(self) -> None:
        """Query all hosts and publish the results."""
        self._hosts = await asyncio.to_thread(self._read_hosts)
        hosts = list(map(view.host, self._hosts))
        self.timeline.hosts(self._clock(), hosts)
        self.picture.show("hosts", hosts)

    def _read_hosts(self) -> list[HostUnits]:
        subject = self.subject
        # Hosts that hang would occupy all of the event loop's few threads, and an undo would have to wait.
        with ThreadPoolExecutor(AT_ONCE) as threads:
            return list(threads.map(subject.watcher.host, subject.topology.hosts))

    async def _keep_probing(self) -> None:
        """Start probes at a fixed pace, so that one that hangs does not make an outage look longer."""
        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(self._probe(), name="probe the API")
                await asyncio.sleep(PROBE_INTERVAL)

    async def _probe(self) -> None:
        started = self._clock()
        try:
            async with asyncio.timeout(PROBE_TIMEOUT):
                status = (await self._client.raw("GET", PROBED)).status
            error = "" if status == HTTPStatus.OK else f"it responds with status {status}"
        except (ConnectionFailed, TimeoutError) as failure:
            error = str(failure) or "timed out"
        self.show_probe(started, error)

    def show_probe(self, started: float, error: str) -> None:
        """Publish the result of a request to the API, unless a later request has already finished."""
        if started < self._probed_at <= self._clock():
            return
        self._probed_at, self._api_error = started, error
        self.timeline.api(started if error else self._clock(), error)
        self.picture.show(
            "api", {"error": error and (view.connection_failure(error) or "the request failed")}
        )

    async def _look_at_objects(self) -> None:
        if self._nodes.synced and self._pods.synced and self._events.synced:
            self.show_objects(self._nodes.store.list(), self._pods.store.list(), self._events.store.list())

    def show_objects(
        self, nodes: Sequence[view.Object], pods: Sequence[view.Object], events: Sequence[view.Object]
    ) -> None:
        """Publish the API's objects. While the API is unavailable, the page marks them as outdated."""
        summarize = partial(view.node, has_pod_network=self.subject.topology.network.has_pod_network)
        of_nodes = sorted(map(summarize, nodes), key=lambda each: str(each["name"]))
        of_pods = sorted(map(view.pod, pods), key=lambda each: (each["namespace"], each["name"]))
        self.timeline.nodes(self._clock(), [] if self._api_error else of_nodes)
        self.picture.show("nodes", of_nodes)
        self.picture.show("pods", {"shown": of_pods[: view.MAX_PODS], "all": len(of_pods)})
        self.picture.show("events", view.newest(events))

    async def look_at_faults(self, injected: str = "") -> None:
        """Refresh the lists of available and active faults. Also called immediately after an injection."""
        injector = self.subject.injector
        active = list(await asyncio.to_thread(injector.active))
        self._faults = {each["fault"] for each in active}
        self.timeline.faults(self._clock(), active, injected)
        self.picture.show("faults", active)
        self.picture.show("kinds", view.offered(await asyncio.to_thread(injector.kinds), self._hosts))

    async def draw(self) -> None:
        self.picture.show("timeline", self.timeline.data(self._clock()))

    def show_member(self, latest: Member) -> None:
        """Publish the etcd members with a new result for one of them, once there is a result for each."""
        self._members[latest.host] = latest
        controllers = self.subject.topology.by_role("controller")
        if any(host.name not in self._members for host in controllers):
            return
        found = [self._members[host.name] for host in controllers]
        members = list(map(view.member, found))
        self.timeline.members(self._clock(), members, latest.host)
        self.picture.show("members", members)
        self.picture.show("leader", (leader_of(members) or {}).get("host", ""))
        advice = view.lost_quorum(found, self._hosts, self._faults)
        self.picture.show("quorum", advice)
