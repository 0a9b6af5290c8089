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
from typing import Any

from apimachinery import errors, quantity
from apimachinery.errors import StatusError
from apimachinery.kinds.resourcenames import COUNTED
from apimachinery.objects import Object
from apimachinery.quantity import ZERO, Quantity
from apimachinery.scheme import Kind
from apiserver.admission.base import Context, Plugin, forbid, is_create
from apiserver.admission.limits import pod_total
from apiserver.registry.call import Call

Usage = dict[str, Quantity]

LEGACY = COUNTED - {"services.loadbalancers", "services.nodeports"}
COMPUTE = ("cpu", "memory", "ephemeral-storage")
CLASS = ".storageclass.storage.k8s.io/"
ONE = quantity.parse("1")
# Updates that are charged: resource and subresource.
GROWING = frozenset({("services", ""), ("persistentvolumeclaims", ""), ("pods", "resize")})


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


class ResourceQuota(Plugin):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.configuration = context.objects("", "resourcequotas")

    def handles(self, call: Call) -> bool:
        if not call.kind.namespaced or call.kind.group == "authorization.k8s.io":
            return False
        return is_create(call) or grows(call)

    async def validate(self, call: Call) -> None:
        kind = self.context.scheme.resource("", "v1", "resourcequotas")
        if kind is None or call.obj is None or call.dry_run:
            return
        for entry in list(self.context.cacher.of(kind).scan(f"{call.namespace}/")):
            await self._charge(call, kind, entry.decoded())

    async def _charge(self, call: Call, kind: Kind, seen: Object) -> None:
        assert call.obj is not None
        hard = parsed((seen.get("spec") or {}).get("hard"))
        if call.old is None:
            _check_specified(call, seen, hard)
        if not concerns(seen, call.kind, call.obj) or not restrict(asked_by(call), hard):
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

    async def _swap(self, call: Call, kind: Kind, name: str, counted: Counted | None) -> None:
        """Add the usage of the object to `status.used`. Raises Insufficient if it exceeds the quota."""

        async def change(quota: Object) -> Object:
            return charge(quota, call, counted)

        written = Call("update", kind, call.namespace, name, call.user, "status", writer=None)
        try:
            await self.context.registry.update(written, change)
        except StatusError as error:
            if not errors.is_not_found(error):
                raise

    async def _count(self, quota: Object, namespace: str) -> Usage:
        """The current usage of the namespace, for the names and scopes of this quota."""
        hard = parsed((quota.get("spec") or {}).get("hard"))
        await self.context.registry.reader.reach("")
        total: Usage = dict.fromkeys(hard, ZERO)
        for kind in self._counted(hard):
            for entry in self.context.cacher.of(kind).scan(f"{namespace}/"):
                obj = entry.decoded()
                if concerns(quota, kind, obj):
                    for name, value in restrict(usage_of(kind, obj), hard).items():
                        total[name] = total[name] + value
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
            if ("storage" in name and "ephemeral" not in name) or name.endswith("persistentvolumeclaims"):
                resource = "persistentvolumeclaims"
            elif resource not in by_name:
                resource = "pods"
            out[resource] = by_name[resource]
        return list(out.values())


def charge(quota: Object, call: Call, counted: Counted | None) -> Object:
    """The quota with the usage of `call` added. Raises Insufficient.

    A count replaces the recorded usage only if the quota is still at the version of the count. It also
    needs a pause before the count (unless nothing is recorded yet), because objects charged by other
    servers may not be stored yet.
    """
    assert call.obj is not None
    hard = parsed((quota.get("spec") or {}).get("hard"))
    more, version = restrict(asked_by(call), hard), quota["metadata"]["resourceVersion"]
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


def asked_by(call: Call) -> Usage:
    """The usage that a call adds: all of a new object, or the increase by an update."""
    assert call.obj is not None
    usage = usage_of(call.kind, call.obj)
    if call.old is None:
        return usage
    before = usage_of(call.kind, call.old)
    return {
        name: value - before.get(name, ZERO)
        for name, value in usage.items()
        if before.get(name, ZERO) < value
    }


def usage_of(kind: Kind, obj: Object) -> Usage:
    """The complete usage of an object, with the names that quotas use."""
    if kind.group == "" and kind.resource == "pods" and _is_terminal(obj):
        return {f"count/{kind.group_resource}": ONE}
    usage: Usage = {f"count/{kind.group_resource}": ONE}
    if kind.group == "" and kind.resource in LEGACY:
        usage[kind.resource] = ONE
    if kind.group == "":
        special = {"pods": _pod, "services": _service, "persistentvolumeclaims": _claim}.get(kind.resource)
        usage.update(special(obj) if special else {})
    return usage


def _is_terminal(pod: Object) -> bool:
    return (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")


def _pod(pod: Object) -> Usage:
    usage: Usage = {}
    for name, value in pod_total(pod, "requests").items():
        usage[f"requests.{name}"] = value
        if name in COMPUTE:
            usage[name] = value
    for name, value in pod_total(pod, "limits").items():
        usage[f"limits.{name}"] = value
    return usage


def _service(service: Object) -> Usage:
    spec = service.get("spec") or {}
    ports = quantity.parse(str(len(spec.get("ports") or ())))
    if spec.get("type") == "NodePort":
        return {"services.nodeports": ports}
    if spec.get("type") == "LoadBalancer":
        given = spec.get("allocateLoadBalancerNodePorts") is not False
        return {"services.loadbalancers": ONE, **({"services.nodeports": ports} if given else {})}
    return {}


def _claim(claim: Object) -> Usage:
    spec = claim.get("spec") or {}
    size = quantity.parse(((spec.get("resources") or {}).get("requests") or {}).get("storage", "0"))
    usage = {"requests.storage": size}
    if name := spec.get("storageClassName"):
        usage[f"{name}{CLASS}requests.storage"] = size
        usage[f"{name}{CLASS}persistentvolumeclaims"] = ONE
    return usage


def concerns(quota: Object, kind: Kind, obj: Object) -> bool:
    """True if an object is in all scopes of a quota. Scopes apply only to pods."""
    spec = quota.get("spec") or {}
    wanted = [{"scopeName": name, "operator": "Exists"} for name in spec.get("scopes") or ()]
    wanted += (spec.get("scopeSelector") or {}).get("matchExpressions") or []
    if not wanted:
        return True
    return kind.group == "" and kind.resource == "pods" and all(_in_scope(item, obj) for item in wanted)


def _in_scope(wanted: Mapping[str, Any], pod: Object) -> bool:
    spec, scope = pod.get("spec") or {}, str(wanted["scopeName"])
    if scope in ("Terminating", "NotTerminating"):
        return bool((spec.get("activeDeadlineSeconds") is not None) is (scope == "Terminating"))
    if scope in ("BestEffort", "NotBestEffort"):
        asks = any(name in COMPUTE[:2] for field in ("requests", "limits") for name in pod_total(pod, field))
        return bool(asks is (scope == "NotBestEffort"))
    if scope == "CrossNamespacePodAffinity":
        return _crosses_namespaces(spec.get("affinity") or {})
    value, operator = spec.get("priorityClassName", ""), wanted.get("operator")
    if operator in ("In", "NotIn"):
        return bool((value in (wanted.get("values") or ())) is (operator == "In"))
    return bool(bool(value) is (operator == "Exists"))


def _crosses_namespaces(affinity: Mapping[str, Any]) -> bool:
    for name in ("podAffinity", "podAntiAffinity"):
        terms = affinity.get(name) or {}
        plain = list(terms.get("requiredDuringSchedulingIgnoredDuringExecution") or ())
        weighted = terms.get("preferredDuringSchedulingIgnoredDuringExecution") or ()
        plain += [item.get("podAffinityTerm") or {} for item in weighted]
        if any(term.get("namespaces") or term.get("namespaceSelector") is not None for term in plain):
            return True
    return False


def _check_specified(call: Call, quota: Object, hard: Usage) -> None:
    """Raises 403 if a container has no request or limit for a compute resource in the quota.
    A pod with resources of its own needs none for its containers.
    """
    if not call.is_for("", "pods") or call.obj is None or not concerns(quota, call.kind, call.obj):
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
            if resource in COMPUTE[:2] and resource not in (resources.get(field) or {}):
                missing.setdefault(name, []).append(container.get("name", ""))
    if missing:
        listed = "; ".join(f"{name} for: {','.join(missing[name])}" for name in sorted(missing))
        raise forbid(call, f"failed quota: {quota['metadata']['name']}: must specify {listed}")


def _exceeded(quota: Object, over: list[str], more: Usage, used: Usage, hard: Usage) -> str:
    def shown(amounts: Usage) -> str:
        return ",".join(f"{name}={amounts[name]}" for name in over)

    return (
        f"exceeded quota: {quota['metadata']['name']}, requested: {shown(more)}, used: {shown(used)}, "
        f"limited: {shown(hard)}"
    )
