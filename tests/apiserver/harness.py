"""One whole apiserver in the test's event loop, reached through httpx without a socket.

It uses the storage in memory. With HARDWAY_ETCD_SERVERS it uses those members and deletes their content.
With HARDWAY_HTTP=1.1 or 2 the requests go over a socket, in that version of HTTP. `test_other_harnesses.py`
repeats tests with these variables.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from typing import Any

import httpx

from apimachinery.objects import Object
from apiserver import options
from apiserver.app import Server
from apiserver.auth.externalsigner import ExternalSigner
from apiserver.request.user import User, authenticated
from apiserver.storage import codec, transform
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import PREFIX, Store
from componentbase import features, virtualtime
from componentbase.http.server import Connections
from etcdlite.client import EtcdClient
from tests.apiserver.storage.memory import MemoryStore

FLAGS = (
    "--etcd-servers=memory",
    "--tls-cert-file=x",
    "--tls-private-key-file=x",
    "--service-cluster-ip-range=10.32.0.0/24",
    "--authorization-mode=Node,RBAC",
    "--enable-admission-plugins=NodeRestriction",
    "--endpoint-reconciler-type=none",
    "--allow-privileged=true",
)
READY_SECONDS = 20.0
HTTP = os.environ.get("HARDWAY_HTTP", "")
MEMBERS = [url for url in os.environ.get("HARDWAY_ETCD_SERVERS", "").split(",") if url]


class ByHeader:
    """Trusts the header `x-test-user: name;group,group`. Without it, the user is an administrator."""

    def authenticate(self, der: bytes | None, headers: Mapping[str, str], path: str = "") -> User:
        name, _, groups = headers.get("x-test-user", "admin;system:masters").partition(";")
        return authenticated(User(name, tuple(group for group in groups.split(",") if group)))


class Harness:
    """`client` talks to `server`; `store` is the server's store."""

    def __init__(self, server: Server, store: Store, client: httpx.AsyncClient) -> None:
        self.server = server
        self.store = store
        self.client = client

    async def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        user: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> httpx.Response:
        sent = dict(headers or {})
        if user:
            sent["x-test-user"] = user
        if isinstance(body, bytes):
            return await self.client.request(method, path, content=body, headers=sent)
        return await self.client.request(method, path, json=body, headers=sent)

    async def compact(self) -> None:
        """Compact the storage to its current revision."""
        if isinstance(self.store, MemoryStore):
            self.store.compact(self.store.revision)
        else:
            assert isinstance(self.store, EtcdStore)
            await self.store.compact(await self.store.current_revision())

    async def list_again(self) -> None:
        """Let the server read the whole storage, as it does at its start."""
        self.server.cacher.list_again()
        await self.server.cacher.watching.wait()

    async def write_elsewhere(self) -> None:
        """Write a key that does not belong to Kubernetes, as another client of etcd would."""
        if isinstance(self.store, MemoryStore):
            self.store.bump()
        else:
            async with EtcdClient(MEMBERS) as client:
                await client.put(b"/other", b"")

    async def serve_locally(self, service: str, port: int, name: str = "") -> None:
        """Create an EndpointSlice with a loopback address, where tests listen.

        The API refuses such addresses, so the object is written directly to the storage.
        """
        metadata = {"name": f"{service}-1", "namespace": "default", "uid": service}
        found = {
            "kind": "EndpointSlice",
            "apiVersion": "discovery.k8s.io/v1",
            "metadata": {**metadata, "labels": {"kubernetes.io/service-name": service}},
            "addressType": "IPv4",
            "ports": [{"port": port, "name": name, "protocol": "TCP"}],
            "endpoints": [{"addresses": ["127.0.0.1"], "conditions": {"ready": True}}],
        }
        await self.store.create(f"{PREFIX}endpointslices/default/{service}-1", codec.to_storage(found))
        await self.ok("GET", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices")

    async def ok(self, method: str, path: str, body: Any = None, **options: Any) -> Object:
        response = await self.call(method, path, body, **options)
        assert response.status_code < 300, response.text
        out: Object = response.json()
        return out

    async def fails(
        self, code: int, reason: str, method: str, path: str, body: Any = None, **options: Any
    ) -> Object:
        response = await self.call(method, path, body, **options)
        status: Object = response.json()
        assert (response.status_code, status.get("reason", "")) == (code, reason), response.text
        assert status["kind"] == "Status" and status["code"] == code
        return status


@contextlib.asynccontextmanager
async def harness(
    *flags: str, store: Store | None = None, signer: ExternalSigner | None = None, http: str = HTTP
) -> AsyncIterator[Harness]:
    async with contextlib.AsyncExitStack() as stack:
        values = options.parse([*FLAGS, *flags])
        stack.enter_context(features.configured(values.feature_gates, values.emulated_version))
        store = store or await stack.enter_async_context(fresh_store())
        yield await stack.enter_async_context(_served(store, values, signer, http))


@contextlib.asynccontextmanager
async def fresh_store() -> AsyncIterator[Store]:
    """An empty storage backend of the kind that this run uses."""
    if not MEMBERS:
        yield MemoryStore()
        return
    async with EtcdClient(MEMBERS, timeout=15) as client:
        await client.delete(b"\0", b"\0")  # everything
        yield EtcdStore(client, lambda _key: transform.PLAIN)


@contextlib.asynccontextmanager
async def _served(
    store: Store, values: Any, signer: ExternalSigner | None, http: str
) -> AsyncIterator[Harness]:
    server = Server(values, store, ByHeader(), signer)
    async with server.running(), client_of(server.app, http) as client:
        async with asyncio.timeout(READY_SECONDS):
            await server.bootstrap.finished.wait()
        yield Harness(server, store, client)


@contextlib.asynccontextmanager
async def client_of(app: Any, version: str) -> AsyncIterator[httpx.AsyncClient]:
    """A client that reaches `app` by this version of HTTP, or without a socket if none is given."""
    if not version:
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="https://test") as client:
            yield client
        return
    connections = Connections(app)
    protocol = {"1.1": connections.protocol, "2": connections.http2}[version]
    listener = await asyncio.get_running_loop().create_server(protocol, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
    unlimited = httpx.Limits(max_connections=None)
    transport = httpx.AsyncHTTPTransport(False, http1=version != "2", http2=version == "2", limits=unlimited)
    try:
        async with httpx.AsyncClient(transport=transport, base_url=url, timeout=None) as client:
            yield client
    finally:
        listener.close()
        await connections.close(0.1)


def run(test: Callable[[Harness], Coroutine[Any, Any, None]], *flags: str, first_start: bool = False) -> None:
    """Run a test with a new server, on a copy of what an earlier server has stored at its first start.

    With `first_start`, the storage is empty. A test needs that if it checks or patches the server's start.
    Flags imply it, since they can change the default objects.
    """
    store = None if first_start or flags or MEMBERS else store_after_first_start().copy()

    async def main() -> None:
        async with harness(*flags, store=store) as api:
            await test(api)

    run_on_virtual_time(main())


@functools.cache
def store_after_first_start() -> MemoryStore:
    """The default roles and other objects. To create them takes more than half the time of a start."""
    store = MemoryStore()

    async def start() -> None:
        async with harness(store=store, http=""):
            pass

    run_on_virtual_time(start())
    return store


def run_on_virtual_time(main: Coroutine[Any, Any, None]) -> None:
    """With a real etcd it is the machine's time. It begins now, as the tests' certificates do."""
    if MEMBERS:
        asyncio.run(main)
    else:
        virtualtime.run(
            main,
            virtualtime.VirtualClock(time.time()),
            real_timeout=3600 if os.environ.get("HARDWAY_LONG") else 100,
        )


def config_map(name: str, **data: str) -> Object:
    return {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name}, "data": data}


def pod(name: str, *, node: str = "", volumes: Sequence[Object] = ()) -> Object:
    spec: Object = {"containers": [{"name": "c", "image": "busybox"}], "serviceAccountName": "default"}
    if node:
        spec["nodeName"] = node
    if volumes:
        spec["volumes"] = list(volumes)
    return {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": name}, "spec": spec}


DEFAULT_ACCOUNT = {"kind": "ServiceAccount", "apiVersion": "v1", "metadata": {"name": "default"}}
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
