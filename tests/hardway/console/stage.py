"""The console's real server and sources, with fake hosts and faults, and a clock that the test sets."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from componentbase.accounts import Accounts, new_socket
from componentbase.http import server as http
from componentbase.listening import listen
from componentbase.portguard import Guard, own_users
from deploy import advice
from deploy.access.etcdmember import Member, MemberStatus
from deploy.bringup import applied, clusters
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, Topology, load
from hardway.chaos.cluster import Cluster
from hardway.console.chaosfaults import ChaosFaults, Data, Refused
from hardway.console.localhosts import LocalHosts
from hardway.console.server import Console
from hardway.console.sources import Sources
from hardway.console.subject import Follower, Subject
from hardway.console.tracing import Tracing
from hardway.webui.app import fetch_libraries
from kubeclient.rest import RestClient
from tests.support.fakehost import FakeHosts

FILE = TOPOLOGIES / "lab.yaml"
LAB = load(FILE)
TIMEOUT = 60.0


def member(number: int, leader: int | None, term: int = 1, revision: int = 1) -> Member:
    """Return the status of controller-NUMBER, which takes controller-LEADER for the leader."""
    leader_id = 0 if leader is None else leader + 1
    return Member(f"controller-{number}", MemberStatus(number + 1, leader_id, term, revision=revision))


def silent(number: int, error: str = "timed out") -> Member:
    return Member(f"controller-{number}", error=error)


def node(name: str, ready: str = "True", pressure: str = "False") -> Data:
    conditions = {"Ready": ready} | {f"{kind}Pressure": pressure for kind in ("Disk", "Memory", "PID")}
    listed = [{"type": kind, "status": status} for kind, status in conditions.items()]
    return {"metadata": {"name": name}, "spec": {}, "status": {"conditions": listed}}


def pod(name: str, on: str, ready: str = "True", **status: object) -> Data:
    return {
        "metadata": {"uid": name, "namespace": "default", "name": name},
        "spec": {"nodeName": on},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}], **status},
    }


def event(uid: str, version: int, message: str) -> Data:
    metadata = {"uid": uid, "resourceVersion": str(version), "creationTimestamp": "2026-01-01T00:00:00Z"}
    return {"metadata": metadata, "message": message, "involvedObject": {"kind": "Pod", "name": "web"}}


def listed(fault: str, target: str, since: float) -> dict[str, Any]:
    times = {"since": since, "until": 9}
    return {"fault": fault, "target": target, "settings": "", "isPrerequisite": False, **times}


class Faults:
    """Offers the real faults, and only records them. An injection lasts until `may_finish` is set."""

    real: ChaosFaults

    def __init__(self, clock: Callable[[], float]) -> None:
        self.clock = clock
        self.injected: list[tuple[str, str, float, dict[str, str]]] = []
        self.listed: list[Data] = []
        self.refusal = ""
        self.may_finish = threading.Event()
        self.may_finish.set()

    def kinds(self) -> Sequence[Data]:
        return self.real.kinds()

    def active(self) -> Sequence[Data]:
        return self.listed

    def inject(self, fault: str, target: str, seconds: float, settings: Mapping[str, str]) -> None:
        if self.refusal:
            raise Refused(self.refusal)
        self.injected.append((fault, target, seconds, dict(settings)))
        self.may_finish.wait(TIMEOUT)
        if seconds:
            self.listed.append(listed(fault, target, self.clock()) | {"id": str(len(self.injected))})

    def undo(self, identifier: str) -> None:
        self.listed = [each for each in self.listed if each["id"] != identifier]


class Stage(contextlib.ExitStack):
    """Serves the console of a healthy cluster. The sources observe only when the test tells them to."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.now, self.port = 1_800_000_000.0, 0
        self.state, self.hosts = State("lab", folder / "state"), FakeHosts(LAB, folder / "hosts")
        self.state.root.mkdir()
        self.faults = Faults(lambda: self.now)

        advice.select(advice.Cluster(("--name", "mine")))
        cluster, no_api = Follower(LAB, self.state, self._connect), cast(RestClient, None)
        self.sources = Sources(cluster, no_api, lambda: self.now)
        guard = Guard(Accounts(self.enter_context(new_socket())), own_users())
        self._console = Console(self.sources, guard, libraries=fetch_libraries())
        self._loop = self.enter_context(contextlib.closing(asyncio.new_event_loop()))
        thread = threading.Thread(target=self._loop.run_forever)
        thread.start()
        self.callback(thread.join)
        self.callback(self._loop.call_soon_threadsafe, self._loop.stop)
        self.call(self.start)
        self.callback(self.call, self.stop)
        self.callback(self.faults.may_finish.set)
        self.look()
        self.call(self.sources.show_probe, self.now, "")
        self.call(self.sources.show_objects, [node("worker-0")], [pod("web", "worker-0")], [])
        self.observe(0, *(member(number, leader=0) for number in range(3)))

    def _connect(self, topology: Topology) -> Subject:
        self.faults.real = ChaosFaults(Cluster(topology, self.state, FILE))
        return Subject(
            topology=topology,
            watcher=LocalHosts(topology, self.state, self.hosts),
            injector=self.faults,
            tracing=Tracing(topology, self.state, print),
            access=lambda host: self.hosts[host.name],
        )

    def apply(self, document: sizes.Document) -> None:
        """Record a topology as `up` does, and let the console look at the cluster."""
        applied.Snapshot.of(clusters.write(self.state.root, document)).record(self.state.root)
        self.look()

    def look(self) -> None:
        for step in (self.sources.look_at_topology, self.sources.look_at_hosts, self.sources.look_at_faults):
            self.call(step)

    def call(self, function: Callable[..., Any], *arguments: object) -> None:
        """Call a function in the server's event loop, and wait for its end."""

        async def run() -> None:
            if inspect.isawaitable(result := function(*arguments)):
                await result

        asyncio.run_coroutine_threadsafe(run(), self._loop).result(TIMEOUT)

    def observe(self, seconds: float, *members: Member) -> None:
        """Let time pass, and then these results arrive from etcd."""
        self.now += seconds
        for each in members:
            self.call(self.sources.show_member, each)
        self.call(self.sources.draw)

    def start(self) -> None:
        sock = listen("127.0.0.1", self.port)
        self.port = sock.getsockname()[1]
        self._serving = asyncio.run_coroutine_threadsafe(self._serve(sock), self._loop)

    async def _serve(self, sock: socket.socket) -> None:
        self._stopping = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            serving = group.create_task(http.serve(self._console.app, sock=sock, shutdown_grace=0.01))
            await self._stopping.wait()
            serving.cancel()

    async def stop(self) -> None:
        self._stopping.set()
        await asyncio.wrap_future(self._serving)
