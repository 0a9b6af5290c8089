"""ResourceQuota: refuses objects that exceed a quota of their namespace.

A creation is charged to `status.used` by compare-and-swap before the object is stored. Several servers
together therefore never exceed a quota (plugin/pkg/admission/resourcequota). `used` may be too high,
because objects were deleted or never stored, but never too low. When the quota seems exhausted, the
objects are counted again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from apimachinery import errors, quantity
from apimachinery import quota as counting
from apimachinery.errors import StatusError
from apimachinery.kinds.resourcenames import COUNTED
from apimachinery.objects import Object
from apimachinery.quantity import ZERO
from apimachinery.quota import ONE, Usage
from apimachinery.scheme import Kind
from apiserver.admission.base import Context, Plugin, forbid, is_create
from apiserver.registry.call import Call
from componentbase import features
from componentbase.pacing import paced

LEGACY = COUNTED - {"services.loadbalancers", "services.nodeports"}
SPECIFIED = ("cpu", "memory")  # containers must state them if a quota limits them
# Updates that are charged: resource and subresource. An update of a pod can move it into a scope.
GROWING = frozenset({("services", ""), ("persistentvolumeclaims", ""), ("pods", ""), ("pods", "resize")})
DEVICE_CLAIMS = "resourceclaims.resource.k8s.io"

COUNTS = 4
SETTLE_SECONDS = 0.25  # an object charged this long ago and still not stored is not expected any more


class Insufficient(StatusError):
    """A 403: the object exceeds the quota. With `may_drift`, a new count may show that `used` is too high."""

    def __init__(self, error: StatusError, version: str, used: Usage | None, *, may_drift: bool) -> None:
        super().__init__(error.status)
        self.version = version
        self.used = used
        self.may_drift = may_drift


@dataclass(frozen=True, slots=True)
class Counted:
    """The usage of a namespace, counted while its quota was at `version`.
    `settled`: earlier charges had time to be stored.
    """

    version: str
    usage: Usage
    settled: bool


@dataclass(frozen=True, slots=True)
class Moment:
    """What an object's usage depends on, other than the object."""

    now: float
    related: counting.Related | None = None


class ResourceQuota(Plugin):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.configuration = context.objects("", "resourcequotas")
        # Charges of one quota take turns. Otherwise each swap that succeeds makes all the others fail.
        self._turns: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()

    def handles(self, call: Call) -> bool:
        return call.kind.namespaced and (is_create(call) or grows(call))

    async def validate(self, call: Call) -> None:
        kind = self.context.scheme.resource("", "v1", "resourcequotas")
        if kind is None or call.obj is None:
            return
        for entry in list(self.context.cacher.of(kind).scan(f"{call.namespace}/")):
            await self._charge(call, kind, entry.decoded())

    async def _charge(self, call: Call, kind: Kind, seen: Object) -> None:
        hard = parsed((seen.get("spec") or {}).get("hard"))
        if call.old is None:
            _check_specified(call, seen, hard)
        if not restrict(requested_usage(call, seen, self._moment()), hard):
            return
        counted: Counted | None = None
        for attempt in range(COUNTS):
            try:
                await self._swap(call, kind, seen["metadata"]["name"], counted)
                return
            except Insufficient as error:
                if not error.may_drift or attempt == COUNTS - 1:
                    raise
                if error.used is not None and attempt:
                    await asyncio.sleep(SETTLE_SECONDS)
                counted = Counted(error.version, await self._count(seen, call.namespace), bool(attempt))

    def _moment(self) -> Moment:
        context, now = self.context, self.context.registry.settings.now()
        if not features.enabled("DRAExtendedResource"):
            return Moment(now)

        def claims(namespace: str) -> Iterable[Object]:
            entries = context.objects("resource.k8s.io", "resourceclaims").scan(f"{namespace}/")
            return (entry.decoded() for entry in entries)

        device_class = partial(context.cached, "resource.k8s.io", "deviceclasses", "")
        return Moment(now, counting.Related(device_class, partial(context.cached, "", "pods"), claims))

    async def _swap(self, call: Call, kind: Kind, name: str, counted: Counted | None) -> None:
        """Add the usage of the object to `status.used`. Raises Insufficient if it exceeds the quota."""

        async def change(quota: Object) -> Object:
            return charge(quota, call, counted, self._moment())

        written = Call("update", kind, call.namespace, name, call.user, "status", call.dry_run, writer=None)
        with errors.ignoring(errors.is_not_found):
            async with self._turns.setdefault((call.namespace, name), asyncio.Lock()):
                await self.context.registry.update(written, change)

    async def _count(self, quota: Object, namespace: str) -> Usage:
        """The current usage of the namespace, for the names and scopes of this quota."""
        hard = parsed((quota.get("spec") or {}).get("hard"))
        await self.context.registry.reader.reach("")
        total: Usage = dict.fromkeys(hard, ZERO)
        moment = self._moment()
        for kind in self._counted(hard):
            async for entry in paced([*self.context.cacher.of(kind).scan(f"{namespace}/")]):
                total = counting.add(total, restrict(usage_in(quota, kind, entry.decoded(), moment), hard))
        return total

    def _counted(self, hard: Iterable[str]) -> list[Kind]:
        """The kinds that count for these names."""
        by_name: dict[str, Kind] = {}
        for kind in self.context.scheme:
            if kind.namespaced:
                by_name.setdefault(kind.group_resource, kind)
        out: dict[str, Kind] = {}
        for name in hard:
            resource = name.removeprefix("count/") if name.startswith("count/") else name.split(".")[0]
            if name.endswith(counting.DEVICES_SUFFIX):
                resource = DEVICE_CLAIMS
            elif name == "requests.storage" or counting.CLASS_SUFFIX in name:
                resource = "persistentvolumeclaims"
            elif resource not in by_name:
                resource = "pods"
            out[resource] = by_name[resource]
            if name.startswith("requests.") and "/" in name and DEVICE_CLAIMS in by_name:
                out[DEVICE_CLAIMS] = by_name[DEVICE_CLAIMS]  # a class may provide this extended resource
        return list(out.values())


def charge(quota: Object, call: Call, counted: Counted | None, moment: Moment) -> Object:
    """The quota with the usage of `call` added. Raises Insufficient.

    A count replaces the recorded usage only if the quota is still at the version of the count. It also
    needs a delay before the count (unless nothing is recorded yet), because objects charged by other
    servers may not be stored yet.
    """
    assert call.obj is not None
    hard = parsed((quota.get("spec") or {}).get("hard"))
    more, version = restrict(requested_usage(call, quota, moment), hard), quota["metadata"]["resourceVersion"]
    status = quota.setdefault("status", {})
    recorded = parsed(status.get("used")) if set(status.get("used") or {}) == set(hard) else None
    fresh = counted is not None and counted.version == version
    used = recorded
    if counted is not None and fresh and (counted.settled or recorded is None):
        used = counted.usage
    over = sorted(name for name in more if used is None or used[name] + more[name] > hard[name])
    if over:
        known = used if used is not None else dict.fromkeys(hard, ZERO)
        drifts = used is None or not fresh or (counted is not None and counted.usage != known)
        why = forbid(call, _exceeded(quota, over, more, known, hard))
        raise Insufficient(why, version, used, may_drift=drifts)
    assert used is not None
    after = {name: used[name] + more[name] if name in more else used[name] for name in hard}
    status["hard"] = {name: str(value) for name, value in hard.items()}
    status["used"] = {name: str(value) for name, value in after.items()}
    return quota


# -- usage (pure) -------------------------------------------------------------------------------------------


def parsed(amounts: Mapping[str, Any] | None) -> Usage:
    return {name: quantity.parse(value) for name, value in (amounts or {}).items()}


def restrict(usage: Usage, hard: Mapping[str, Any]) -> Usage:
    return {name: value for name, value in usage.items() if name in hard}


def grows(call: Call) -> bool:
    """True for an update that can increase the usage of an object."""
    if call.obj is None or call.old is None or call.kind.group != "":
        return False
    return (call.kind.resource, call.subresource) in GROWING


def requested_usage(call: Call, quota: Object, moment: Moment) -> Usage:
    """The usage that a call adds to a quota: all of an object that is new in it, or the increase."""
    assert call.obj is not None
    usage = usage_in(quota, call.kind, call.obj, moment)
    before = {} if call.old is None else usage_in(quota, call.kind, call.old, moment)
    return {
        name: value - before.get(name, ZERO)
        for name, value in usage.items()
        if before.get(name, ZERO) < value
    }


def usage_in(quota: Object, kind: Kind, obj: Object, moment: Moment) -> Usage:
    """The usage of an object, with the names that quotas use. It is empty outside the quota's scopes."""
    if not counting.in_scope(quota, obj, kind.group_resource):
        return {}
    match kind.group_resource:
        case "pods":
            return counting.pod_usage(obj, moment.now)
        case "services":
            return counting.service_usage(obj)
        case "persistentvolumeclaims":
            return counting.claim_usage(obj)
        case "resourceclaims.resource.k8s.io":
            return counting.device_usage(obj, moment.now, moment.related)
        case name:
            return {f"count/{name}": ONE, **({name: ONE} if name in LEGACY else {})}


def _check_specified(call: Call, quota: Object, hard: Usage) -> None:
    """Raises 403 if a container has no request or limit for a compute resource in the quota.
    A pod with resources of its own needs none for its containers.
    """
    if not call.is_for("", "pods") or call.obj is None or not counting.in_scope(quota, call.obj):
        return
    spec = call.obj.get("spec") or {}
    if any((spec.get("resources") or {}).get(field) for field in ("requests", "limits")):
        return
    missing: dict[str, list[str]] = {}
    for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
        resources = container.get("resources") or {}
        for name in hard:
            field, _, resource = (
                name.rpartition(".") if name.startswith(("requests.", "limits.")) else ("requests", "", name)
            )
            if resource in SPECIFIED and resource not in (resources.get(field) or {}):
                missing.setdefault(name, []).append(container.get("name", ""))
    if missing:
        listed = "; ".join(f"{name} for: {','.join(sorted(missing[name]))}" for name in sorted(missing))
        raise forbid(call, f"failed quota: {quota['metadata']['name']}: must specify {listed}")


def _exceeded(quota: Object, over: list[str], more: Usage, used: Usage, hard: Usage) -> str:
    def shown(amounts: Usage) -> str:
        return ",".join(f"{name}={amounts[name]}" for name in over)

    return (
        f"exceeded quota: {quota['metadata']['name']}, requested: {shown(more)}, used: {shown(used)}, "
        f"limited: {shown(hard)}"
    )
