"""The test load on the API: writers, readers and a watcher of ConfigMaps, all through the load balancer.

Each writer owns some objects and writes increasing numbers into them, one request at a time, so the last
acknowledged number must be the stored one. Every request is recorded.

Each write has a resourceVersion precondition, even though an object has only one writer. A write that timed
out may still be in flight, for example to a partitioned host, and be applied when that host returns. Without
the precondition it would overwrite all later writes, on any Kubernetes cluster. With it, the write is either
applied before them or rejected with 409. A decreasing number is therefore always a bug in the cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections.abc import AsyncIterator, Iterable
from typing import Any

from apimachinery import errors
from componentbase.backoff import Backoff
from hardway.chaos.checks.counters import Counters, Seen
from hardway.chaos.load.setup import create, insist
from kubeclient.resources import CONFIGMAPS
from kubeclient.rest import MERGE, ConnectionFailed, RestClient

REQUEST_TIMEOUT = 10.0
CATCH_UP = 60.0
FAILURES = (errors.StatusError, ConnectionFailed, TimeoutError)


def numbers(items: Iterable[dict[str, Any]]) -> dict[str, int]:
    """Return the counter stored in each of the load's ConfigMaps, by name."""
    ours = (item for item in items if "n" in (item.get("data") or {}))
    return {item["metadata"]["name"]: int(item["data"]["n"]) for item in ours}


class Load:
    """Runs ConfigMap writers, the same number of readers, and one watcher, in an existing namespace."""

    def __init__(self, client: RestClient, namespace: str, *, writers: int, pause: float, seed: int) -> None:
        self.counters = Counters()
        self._client = client
        self._namespace = namespace
        self._owned = [[f"w{writer}-k{key}" for key in range(4)] for writer in range(writers)]
        self._pause = pause
        self._seed = seed
        self._stop = asyncio.Event()
        self._versions: dict[str, str] = {}  # each object's last known resourceVersion

    async def prepare(self) -> str:
        """Create all objects with number 0; return the resourceVersion to watch from."""
        for name in self.names:
            began = time.monotonic()
            created = await create(self._client, CONFIGMAPS, self._object(name), self._namespace)
            self._versions[name] = created["metadata"]["resourceVersion"]
            self.counters.acknowledge(name, 0, began, time.monotonic())
            self.counters.watched.append((name, 0))
        listed = await insist(lambda: self._client.list(CONFIGMAPS, self._namespace))
        return str(listed["metadata"]["resourceVersion"])

    @property
    def names(self) -> list[str]:
        return [name for names in self._owned for name in names]

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the load inside the block. At the end, finish open requests and let the watcher catch up."""
        version = await self.prepare()
        async with asyncio.TaskGroup() as watching:
            watcher = watching.create_task(self._watch(version), name="watcher")
            async with asyncio.TaskGroup() as working:
                for number, names in enumerate(self._owned):
                    working.create_task(self._write(names), name=f"writer {number}")
                    working.create_task(self._read(number), name=f"reader {number}")
                try:
                    yield
                finally:
                    self._stop.set()
            await self._caught_up()
            watcher.cancel()

    async def stored(self) -> dict[str, int]:
        """Return the counter that the cluster currently stores in each of the load's ConfigMaps."""
        listed = await insist(lambda: self._client.list(CONFIGMAPS, self._namespace))
        return numbers(listed["items"])

    async def _write(self, names: list[str]) -> None:
        number, backoff = 0, Backoff(0.05, 0.5)
        while not self._stop.is_set():
            number += 1
            for name in names:
                if self._stop.is_set():
                    return
                if await self._write_one(name, number):
                    backoff.reset()
                    await asyncio.sleep(self._pause)
                else:
                    self.counters.failed_at.append(time.monotonic())
                    await asyncio.sleep(backoff.next())

    async def _write_one(self, name: str, number: int) -> bool:
        began = time.monotonic()
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT):
                version = self._versions.get(name) or await self._version(name)
        except FAILURES:
            return False
        patch = {"metadata": {"resourceVersion": version}, "data": {"n": str(number)}}
        self._versions.pop(name, None)  # unknown until the response arrives
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT):
                written = await self._client.patch(
                    CONFIGMAPS, name, patch, self._namespace, content_type=MERGE
                )
        except errors.StatusError as error:
            if error.code >= 500:
                self.counters.unknown(name, number)
            return False
        except ConnectionFailed, TimeoutError:
            self.counters.unknown(name, number)
            return False
        self._versions[name] = written["metadata"]["resourceVersion"]
        self.counters.acknowledge(name, number, began, time.monotonic())
        return True

    async def _version(self, name: str) -> str:
        """Fetch the ConfigMap's current resourceVersion. Errors from the GET request propagate."""
        found = await self._client.get(CONFIGMAPS, name, self._namespace)
        return str(found["metadata"]["resourceVersion"])

    async def _read(self, number: int) -> None:
        chance, backoff = random.Random(f"{self._seed}/reader {number}"), Backoff(0.05, 0.5)
        while not self._stop.is_set():
            name = chance.choice(self.names)
            began = time.monotonic()
            try:
                async with asyncio.timeout(REQUEST_TIMEOUT):
                    found = await self._client.get(CONFIGMAPS, name, self._namespace)
            except FAILURES:
                self.counters.failed_at.append(time.monotonic())
                await asyncio.sleep(backoff.next())
                continue
            self.counters.reads.append(Seen(name, int(found["data"]["n"]), began, time.monotonic()))
            backoff.reset()
            await asyncio.sleep(self._pause * 2)

    async def _watch(self, version: str) -> None:
        """Watch the load's ConfigMaps, and resume from the last resourceVersion after an error."""
        backoff = Backoff(0.05, 0.5)
        while True:
            try:
                async for event in self._client.watch(CONFIGMAPS, self._namespace, resource_version=version):
                    version = event.object["metadata"]["resourceVersion"]
                    backoff.reset()
                    if event.type != "BOOKMARK" and "n" in (event.object.get("data") or {}):
                        number = int(event.object["data"]["n"])
                        self.counters.watched.append((event.object["metadata"]["name"], number))
            except FAILURES as error:
                if errors.is_gone(error):
                    version = await self._relist(version)
            await asyncio.sleep(backoff.next())

    async def _relist(self, version: str) -> str:
        """Relist the ConfigMaps after a 410 Gone error, and return the resourceVersion to watch from.

        Returns `version` unchanged if the list request fails.
        """
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT):
                listed = await self._client.list(CONFIGMAPS, self._namespace)
        except FAILURES:
            return version
        self.counters.relisted(numbers(listed["items"]))
        return str(listed["metadata"]["resourceVersion"])

    async def _caught_up(self) -> None:
        """Wait up to CATCH_UP seconds until the watcher has seen every object's last acknowledged number."""
        deadline = time.monotonic() + CATCH_UP
        while time.monotonic() < deadline:
            seen = set(self.counters.watched)
            keys = self.counters.keys.items()
            if all((key, done.acknowledged[-1]) in seen for key, done in keys):
                return
            await asyncio.sleep(0.1)

    def _object(self, name: str) -> dict[str, Any]:
        return {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": name, "namespace": self._namespace},
            "data": {"n": "0"},
        }
