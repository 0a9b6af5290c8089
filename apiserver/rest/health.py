"""The health checks of the API server, and the metrics of its state, which it reads when it is scraped."""

from __future__ import annotations

import time

from apiserver.request.message import JSON, encode
from apiserver.rest import metrics as request_metrics
from apiserver.rest.dispatch import Watches
from apiserver.storage.cacher import Cacher
from apiserver.storage.etcd import EtcdStore
from apiserver.storage.interface import Store
from componentbase import metrics, version
from componentbase.health import Health, describe_version

_BUILD_LABELS = version.build_labels()

RESOURCE_OBJECTS = metrics.gauge("apiserver_resource_objects", "Stored objects.", ("group", "resource"))
STORAGE_SIZE = metrics.gauge(
    "apiserver_storage_size_bytes", "Size of etcd's database.", ("storage_cluster_id",)
)
BUILD = metrics.gauge("kubernetes_build_info", "1, with the version in its labels.", tuple(_BUILD_LABELS))
IN_FLIGHT = metrics.gauge(
    "apiserver_current_inflight_requests", "The most requests at once in the last second.", ("request_kind",)
)


class ServerHealth(Health):
    """As upstream, `/livez` fails without etcd. So a kubelet restarts this server, which cannot help."""

    def __init__(self, store: Store, cacher: Cacher, watches: Watches) -> None:
        super().__init__()
        self._store = store
        self._cacher = cacher
        self._watches = watches
        BUILD.labels(**_BUILD_LABELS).set(1)
        self.add("etcd", self._check_etcd_responds)
        self.add("informer-sync", self._check_cache_is_filled, live=False)
        self.warn("storage-readable", self._check_all_is_readable)
        self.warn("storage-writable", self._check_etcd_has_space)

    async def handle(self, path: str, query: bytes = b"") -> tuple[int, bytes, str]:
        if path == "/version":
            return 200, encode(describe_version(), pretty=True), JSON
        if path != "/metrics":
            return await super().handle(path, query)
        await self._measure_state()
        status, page, media_type = await super().handle(path, query)
        # Go writes the value 1 where Python's library writes 1.0, and some clients compare whole lines.
        return status, page.replace(b".0\n", b"\n"), media_type

    async def _measure_state(self) -> None:
        size = await self._store.database_size() if isinstance(self._store, EtcdStore) else None
        for gauge in (STORAGE_SIZE, RESOURCE_OBJECTS):
            gauge.clear()  # what is no longer known must not keep its last value
        if size is not None:
            STORAGE_SIZE.labels("etcd-0").set(size)
        counted = set()
        for kind, cache in self._cacher.all_caches():
            if kind.storage_prefix in counted or not self._cacher.ready.is_set():
                continue  # another version of the same objects, or not listed yet
            counted.add(kind.storage_prefix)
            RESOURCE_OBJECTS.labels(kind.group, kind.resource).set(len(cache.entries))
        IN_FLIGHT.labels("readOnly").set(request_metrics.READS_IN_FLIGHT.read(time.monotonic()))
        IN_FLIGHT.labels("mutating").set(request_metrics.WRITES_IN_FLIGHT.read(time.monotonic()))

    async def _check_etcd_responds(self) -> None:
        await self._store.current_revision()

    def _check_cache_is_filled(self) -> None:
        if not self._cacher.ready.is_set():
            raise RuntimeError("the first list of etcd is not complete")

    def _check_all_is_readable(self) -> None:
        if unreadable := self._cacher.count_unreadable():
            counts = ", ".join(f"{count} of {resource}" for resource, count in sorted(unreadable.items()))
            raise RuntimeError(f"stored objects cannot be decrypted or decoded: {counts}")

    async def _check_etcd_has_space(self) -> None:
        if why := await self._store.lack_of_space():
            raise RuntimeError(f"writes are refused: {why}")

    def check_not_stopping(self) -> None:
        if self._watches.stopping:
            raise RuntimeError("shutting down")
