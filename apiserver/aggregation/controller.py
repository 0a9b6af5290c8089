"""Maintains the APIServices: one task on every apiserver, driven by the watch cache.

It registers the group versions that this server serves (kube-aggregator's autoregister controller). It checks
the extension API servers and sets their Available conditions (the available controller). It also finds the
extension server for a request.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

import orjson

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.aggregation import documents, local
from apiserver.aggregation.documents import Documents, GroupVersion
from apiserver.aggregation.remote import CHECK_SECONDS, Failed, ProxyIdentity, Remote
from apiserver.extensions.conditions import with_condition
from apiserver.extensions.serving import GROUP as EXTENSIONS
from apiserver.extensions.serving import RESOURCE as CRDS
from apiserver.kinds.apiservices import AVAILABLE, GROUP, available_condition
from apiserver.registry.backends import Address, Backends, NoBackend
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from apiserver.request.info import RequestInfo
from apiserver.request.options import DeleteOptions
from apiserver.request.user import LOOPBACK
from apiserver.storage.interface import StorageError
from apiserver.storage.watchcache import Derived, Entry
from componentbase import metrics, series
from componentbase.clock import until_beat
from componentbase.log import V2

UNAVAILABLE = metrics.gauge(
    "aggregator_unavailable_apiservice", "1 if an APIService is unavailable.", ("name",)
)
# The library's counter would claim the gauge's name too.
OUTAGES = series.Counter(
    "aggregator_unavailable_apiservice_total",
    "Times that an APIService became unavailable.",
    ("name", "reason"),
)

logger = logging.getLogger("apiserver.aggregation")


LOOK_SECONDS = 1.0  # the endpoints of extension servers are compared at most this often
RECHECK_SECONDS, RETRY_SECONDS = 30.0, 5.0  # time until the next check, if available or not
RETRY_PASS_SECONDS = 1.0


@dataclass(slots=True)
class Extension:
    """An extension API server and its last known state."""

    signature: bytes  # of the APIService's UID and spec
    remote: Remote
    unreadable: str = ""  # why its CA bundle cannot be used
    documents: Documents | None = None  # None until its first response
    probed: tuple[Address, ...] | str = ""  # endpoints at the last check, or why there were none
    due: float = 0.0  # monotonic time of the next check, and of the next write of the condition
    condition: Object = field(default_factory=dict)  # the condition from the last check


class Aggregator:
    """`run()` is its one task. The other methods read only from memory."""

    def __init__(
        self,
        registry: Registry,
        scheme: Scheme,
        builtin: Iterable[GroupVersion],
        identity: ProxyIdentity,
    ) -> None:
        kind, crds = (
            scheme.resource(GROUP, "v1", "apiservices"),
            scheme.resource(EXTENSIONS, "v1", CRDS),
        )
        assert kind is not None and crds is not None
        self._kind: Kind = kind
        self._crds: Kind = crds
        self._routes = (
            scheme.resource("", "v1", "services"),
            scheme.resource("discovery.k8s.io", "v1", "endpointslices"),
        )
        self._registry = registry
        self._cacher = registry.cacher
        self._services = Derived(self._cacher.of(kind), Entry.decoded)
        self._custom = Derived(self._cacher.of(crds), lambda entry: local.custom_versions(entry.decoded()))
        self._backends = Backends(registry.cacher, scheme)
        self._builtin = [item for item in builtin if item[0] != GROUP]
        self._identity = identity
        self._extensions: dict[GroupVersion, Extension] = {}
        self._ranks: dict[GroupVersion, local.Rank] = {}
        self._registered = False
        self._wake = asyncio.Event()
        self._look: asyncio.TimerHandle | None = None

    # -- lookups --------------------------------------------------------------------------------------------

    def remote_of(self, info: RequestInfo) -> Remote | None:
        """The extension server for a request; None if this server handles it."""
        if not self._extensions:
            return None
        if info.is_resource:
            found = self._extensions.get((info.group, info.version))
        else:
            parts = info.path.strip("/").removeprefix("openapi/v3/").split("/")
            found = self._extensions.get((parts[1], parts[2])) if _is_group_version(parts) else None
        return found.remote if found else None

    def versions(self) -> Mapping[GroupVersion, Documents | None]:
        """The group versions of other servers. Documents are None if the server has never responded."""
        return {item: extension.documents for item, extension in self._extensions.items()}

    def is_fresh(self, item: GroupVersion) -> bool:
        return self._extensions[item].remote.available

    def order(self, found: Iterable[GroupVersion]) -> dict[str, list[str]]:
        """Group -> versions in the order of discovery, including those of other servers."""
        return local.ordered({*found, *self._extensions}, self._ranks)

    # -- the task -------------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Maintain the APIServices. Runs until it is cancelled."""
        await self._cacher.ready.wait()
        leave = [self._cacher.of(kind).on_change(self._wake.set) for kind in (self._kind, self._crds)]
        leave += [self._cacher.of(kind).on_change(self._look_soon) for kind in self._routes if kind]
        try:
            while True:
                self._wake.clear()
                self._cancel_look()
                try:
                    await self._register()
                    await self._follow()
                    delay = self._until_due()
                except (StatusError, StorageError) as error:
                    logger.warning("APIServices: %s", error)
                    delay = RETRY_PASS_SECONDS
                await self._sleep(delay)
        finally:
            self._cancel_look()
            for stop in leave:
                stop()
            for extension in self._extensions.values():
                await extension.remote.close()

    def _look_soon(self) -> None:
        """A Service or its endpoints have changed. Many changes lead to one pass."""
        if self._extensions and self._look is None:
            delay = until_beat(time.monotonic(), LOOK_SECONDS)
            self._look = asyncio.get_running_loop().call_later(delay, self._wake.set)

    def _cancel_look(self) -> None:
        if self._look is not None:
            self._look.cancel()
            self._look = None

    def _until_due(self) -> float | None:
        """Seconds until the next check of an extension server; None if there is no server."""
        now = time.monotonic()
        return min((max(each.due - now, LOOK_SECONDS) for each in self._extensions.values()), default=None)

    async def _sleep(self, seconds: float | None) -> None:
        try:
            async with asyncio.timeout(seconds):
                await self._wake.wait()
        except TimeoutError:
            return

    def _stored(self) -> list[Object]:
        self._services.update()
        return [*self._services.values.values()]

    # -- own group versions ---------------------------------------------------------------------------------

    async def _register(self) -> None:
        self._custom.update()
        custom = {item for served in self._custom.values.values() for item in served}
        wanted = dict.fromkeys(custom, local.ALWAYS)
        if not self._registered:
            wanted = {**dict.fromkeys(self._builtin, local.ON_START), **wanted}
        for (group, version), managed in wanted.items():
            name = f"{version}.{group}"
            if self._cacher.of(self._kind).get(name) is None:
                await self._create(name, local.api_service(group, version, managed))
        self._registered = True
        for name in local.stale(self._stored(), custom):
            await self._delete(name)

    async def _create(self, name: str, service: Object) -> None:
        try:
            await self._registry.create(Call("create", self._kind, "", name, LOOPBACK), service)
        except StatusError as error:
            if not errors.is_already_exists(error):
                raise

    async def _delete(self, name: str) -> None:
        try:
            await self._registry.delete(Call("delete", self._kind, "", name, LOOPBACK), DeleteOptions())
        except StatusError as error:
            if not errors.is_not_found(error):
                raise

    # -- extension servers ----------------------------------------------------------------------------------

    async def _follow(self) -> None:
        """Compare the APIServices with the known extension servers, and check each server."""
        stored = self._stored()
        UNAVAILABLE.clear()
        for service in stored:
            status = (available_condition(service) or {}).get("status")
            UNAVAILABLE.labels(service["metadata"]["name"]).set(status != "True")
        self._ranks = {
            local.group_version(item): local.Rank(
                item["spec"]["groupPriorityMinimum"], item["spec"]["versionPriority"]
            )
            for item in stored
        }
        wanted = {local.group_version(item): item for item in stored if item["spec"].get("service")}
        for gone in [item for item in self._extensions if item not in wanted]:
            await self._extensions.pop(gone).remote.close()
        for item, service in wanted.items():
            await self._adopt(item, service)
        # After a task group has failed, Python 3.11.2 turns each timeout of this task into a cancellation.
        checks = (self._update_availability(item, service) for item, service in wanted.items())
        for failure in await asyncio.gather(*checks, return_exceptions=True):
            if failure is not None:
                raise failure

    async def _adopt(self, item: GroupVersion, service: Object) -> None:
        """Create or replace the extension server if the APIService's spec is new or has changed."""
        signature = orjson.dumps([service["metadata"].get("uid"), service["spec"]])
        known = self._extensions.get(item)
        if known is None or known.signature != signature:
            try:
                remote = Remote(service["spec"], self._backends, self._identity)
            except (ValueError, ssl.SSLError) as error:
                # The CA bundle is not valid, so the server cannot be verified.
                remote = Remote({**service["spec"], "caBundle": ""}, self._backends, ProxyIdentity())
                unreadable = f"unable to load root certificates: {error}"
            else:
                unreadable = ""
            if known is not None:
                await known.remote.close()
            self._extensions[item] = Extension(signature, remote, unreadable)
        condition = available_condition(service)
        self._extensions[item].remote.available = condition is not None and condition["status"] == "True"

    async def _update_availability(self, item: GroupVersion, service: Object) -> None:
        """Check a server if its next check is due or its endpoints have changed. Then write the condition."""
        extension, now = self._extensions[item], time.monotonic()
        due = extension.due
        try:
            where: tuple[Address, ...] | str = tuple(sorted(extension.remote.addresses()))
            missing = None
        except NoBackend as error:
            where, missing = str(error), error
        if where != extension.probed or now >= extension.due or not extension.condition:
            extension.probed = where
            if missing is not None:
                extension.condition = _condition("False", missing.reason, str(missing))
            else:
                extension.condition = await self._probe(extension)
            good = extension.condition["status"] == "True"
            due = now + (RECHECK_SECONDS if good else RETRY_SECONDS)
            extension.due = now  # if the condition cannot be written, check again
        elif available_condition(service) is not None:
            return
        await self._report(service, extension.condition)
        extension.due = due

    async def _probe(self, extension: Extension) -> Object:
        group, version = extension.remote.group_version
        path = f"/apis/{group}/{version}"
        try:
            if extension.unreadable:
                raise Failed(extension.unreadable)
            async with asyncio.timeout(CHECK_SECONDS):
                listed = await extension.remote.fetch(path)
        except (Failed, NoBackend, TimeoutError) as error:
            shown = f"https://{extension.remote.host}{path}"
            why = str(error) or "context deadline exceeded"
            return _condition(
                "False", "FailedDiscoveryCheck", f"failing or missing response from {shown}: {why}"
            )
        found = await self._learn(extension, listed)
        if found != extension.documents:
            extension.documents = found
        return _condition("True", "Passed", "all checks passed")

    async def _learn(self, extension: Extension, listed: Object) -> Documents:
        """The resources and OpenAPI documents of the server. Documents that it does not have stay empty."""
        item = extension.remote.group_version
        resources = documents.aggregated_resources(listed.get("resources") or (), item)
        url = documents.openapi_url(await self._optional(extension, "/openapi/v3"), item)
        known = extension.documents
        if known is not None and url and known.openapi_v3 == url:
            return Documents(resources, url, known.definitions)
        swagger = await self._optional(extension, "/openapi/v2")
        return Documents(resources, url, swagger.get("definitions") or {})

    @staticmethod
    async def _optional(extension: Extension, path: str) -> Object:
        try:
            async with asyncio.timeout(CHECK_SECONDS):
                return await extension.remote.fetch(path)
        except (Failed, NoBackend, TimeoutError):
            return {}

    async def _report(self, service: Object, condition: Object) -> None:
        held = available_condition(service) or {}
        if all(held.get(name) == value for name, value in condition.items()):
            return
        if held.get("status") != condition["status"]:
            _note_availability(service["metadata"]["name"], held.get("status", "Unknown"), condition)
        now = self._registry.settings.now()

        async def change(stored: Object) -> Object:
            conditions = (stored.get("status") or {}).get("conditions") or []
            if stored["metadata"]["resourceVersion"] == service["metadata"]["resourceVersion"]:
                stored["status"] = {"conditions": with_condition(conditions, condition, now)}
            return stored

        call = Call("update", self._kind, "", service["metadata"]["name"], LOOPBACK, "status")
        try:
            await self._registry.update(call, change)
        except StatusError as error:
            if not (errors.is_not_found(error) or errors.is_conflict(error)):
                raise
            self._wake.set()


def _note_availability(name: str, old_status: str, condition: Object) -> None:
    fields = {"apiService": name, "oldStatus": old_status, "newStatus": condition["status"]}
    logger.log(V2, "changing APIService availability", extra={**fields, "reason": condition["message"]})
    if old_status == "True":
        OUTAGES.series[name, condition["reason"]].value += 1


def _is_group_version(parts: list[str]) -> bool:
    return len(parts) == 3 and parts[0] == "apis"


def _condition(status: str, reason: str, message: str) -> Object:
    return {"type": AVAILABLE, "status": status, "reason": reason, "message": message}
