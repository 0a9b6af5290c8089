"""Maintains the APIServices: one task on every apiserver, driven by the watch cache.

It registers the group versions that this server serves (kube-aggregator's autoregister controller). It checks
the extension API servers and sets their Available conditions (the available controller). It also finds the
extension server for a request.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Iterable, Mapping

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.objects import Object, set_condition_at
from apimachinery.scheme import Scheme
from apiserver.aggregation import local
from apiserver.aggregation.documents import Documents, GroupVersion
from apiserver.aggregation.extension import Extension
from apiserver.aggregation.remote import ProxyIdentity, Remote
from apiserver.extensions.serving import GROUP as EXTENSIONS
from apiserver.extensions.serving import RESOURCE as CRDS
from apiserver.kinds.apiservices import GROUP, available_condition
from apiserver.registry.backends import Backends
from apiserver.registry.call import Call
from apiserver.registry.ownwrites import create_if_missing
from apiserver.registry.registry import Registry
from apiserver.request.info import RequestInfo
from apiserver.request.options import DeleteOptions
from apiserver.request.user import LOOPBACK
from apiserver.storage.interface import StorageError
from apiserver.storage.watchcache import Derived, Entry
from componentbase import metrics, series
from componentbase.clock import until_beat
from componentbase.log import V2, Lasting
from componentbase.tasks import wait_at_most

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
_problems = Lasting(logger)


LOOK_SECONDS = 1.0  # the endpoints of extension servers are compared at most this often
RECHECK_SECONDS, RETRY_SECONDS = 30.0, 5.0  # time until the next check, if available or not
RETRY_PASS_SECONDS = 1.0


class Aggregator:
    """`run()` owns a task for each running check. The other methods read only from memory."""

    def __init__(
        self,
        registry: Registry,
        scheme: Scheme,
        builtin: Iterable[GroupVersion],
        identity: ProxyIdentity,
    ) -> None:
        self._kind = scheme.built_in(GROUP, "apiservices")
        self._crds = scheme.built_in(EXTENSIONS, CRDS)
        self._routes = (
            scheme.resource("", "v1", "services"),
            scheme.resource("discovery.k8s.io", "v1", "endpointslices"),
        )
        self._registry = registry
        self._cacher = registry.cacher
        self._services = Derived(self._cacher.of(self._kind), Entry.decoded)
        self._custom = Derived(
            self._cacher.of(self._crds), lambda entry: local.custom_versions(entry.decoded())
        )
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

    def versions(self) -> Mapping[GroupVersion, Documents]:
        """The group versions of other servers."""
        return {item: extension.documents for item, extension in self._extensions.items()}

    def is_fresh(self, item: GroupVersion) -> bool:
        return not self._extensions[item].is_stale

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
            async with asyncio.TaskGroup() as self._checks:
                while True:
                    await wait_at_most(await self._reconcile(), self._wake)
        finally:
            self._cancel_look()
            for stop in leave:
                stop()
            for extension in self._extensions.values():
                await extension.close()

    async def _reconcile(self) -> float | None:
        """One pass. Returns the seconds until the next, if nothing changes."""
        self._wake.clear()
        self._cancel_look()
        await self._follow()
        try:
            await self._register()
        except (StatusError, StorageError) as error:
            logger.warning("APIServices: %s", error)
            return RETRY_PASS_SECONDS
        return self._until_due()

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
            if self._cacher.of(self._kind).get(f"{version}.{group}") is None:
                service = local.api_service(group, version, managed)
                await create_if_missing(self._registry, self._kind, service)
        self._registered = True
        for name in local.stale(self._stored(), custom):
            with errors.ignoring(errors.is_not_found):
                await self._registry.delete(Call("delete", self._kind, "", name, LOOPBACK), DeleteOptions())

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
        outdated = {
            item: known
            for item, known in self._extensions.items()
            if item not in wanted or not known.is_for(wanted[item])
        }
        for item in outdated:
            del self._extensions[item]
        for item, service in wanted.items():
            if item not in self._extensions:
                self._extensions[item] = Extension(service, self._backends, self._identity)
            self._start_check_if_due(self._extensions[item], service)
        for extension in outdated.values():
            await extension.close()

    def _start_check_if_due(self, extension: Extension, service: Object) -> None:
        """A change of the endpoints makes a check due at once."""
        extension.service = service
        extension.remote.available = (available_condition(service) or {}).get("status") == "True"
        endpoints = extension.endpoints()
        is_due = endpoints != extension.checked_endpoints or time.monotonic() >= extension.due
        if is_due and extension.task is None:
            extension.checked_endpoints = endpoints
            extension.task = self._checks.create_task(self._check(extension), name=f"check-{extension.name}")

    async def _check(self, extension: Extension) -> None:
        """Check a server, and write its condition. Whatever fails, it concerns only this APIService."""
        started = time.monotonic()
        delay = RETRY_SECONDS
        try:
            condition = await extension.check()
            if condition["status"] != "True":
                _problems.warning(f"APIService {extension.name} is not available: {condition['message']}")
            await self._report(extension.service, condition)
            if condition["status"] == "True" and not extension.is_stale:
                delay = RECHECK_SECONDS
        except (StatusError, StorageError) as error:
            logger.warning("APIService %s: %s", extension.name, error)
            delay = RETRY_PASS_SECONDS
        except Exception:
            logger.exception("APIService %s cannot be checked", extension.name)
        extension.due = started + delay
        extension.task = None
        self._wake.set()

    async def _report(self, service: Object, condition: Object) -> None:
        held = available_condition(service) or {}
        if all(held.get(name) == value for name, value in condition.items()):
            return
        if held.get("status") != condition["status"]:
            _note_availability(service["metadata"]["name"], held.get("status", "Unknown"), condition)
        now = self._registry.settings.now()

        async def change(stored: Object) -> Object:
            conditions = (stored.get("status") or {}).get("conditions") or []
            if stored["spec"] == service["spec"]:
                stored["status"] = {"conditions": set_condition_at(conditions, condition, now)}
            return stored

        call = Call("update", self._kind, "", service["metadata"]["name"], LOOPBACK, "status")
        with errors.ignoring(errors.is_not_found):
            await self._registry.update(call, change)


def _note_availability(name: str, old_status: str, condition: Object) -> None:
    fields = {"apiService": name, "oldStatus": old_status, "newStatus": condition["status"]}
    logger.log(V2, "changing APIService availability", extra={**fields, "reason": condition["message"]})
    if old_status == "True":
        OUTAGES.series[name, condition["reason"]].value += 1


def _is_group_version(parts: list[str]) -> bool:
    return len(parts) == 3 and parts[0] == "apis"
