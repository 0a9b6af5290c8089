"""Post-start hooks: they create the objects that every cluster needs, and maintain some of them.

Each hook is a named, idempotent step. Several servers may run them at once, because every
write is a compare-and-swap or a creation that accepts an existing object. /readyz fails until
every hook has succeeded once.
"""

from __future__ import annotations

import asyncio
import copy
import datetime
import logging
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from pathlib import Path

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.admission.pods import SYSTEM_CLASSES
from apiserver.allocation.services import ServiceAllocator
from apiserver.auth import legacytokens, policy
from apiserver.auth.policyhelpers import RBAC_GROUP
from apiserver.bootstrap.kubernetes_service import KubernetesService
from apiserver.flowcontrol import defaults as flow_defaults
from apiserver.kinds.serviceaddresses import cidr_object
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from apiserver.request.options import ListOptions
from apiserver.request.user import LOOPBACK
from apiserver.storage.interface import StorageError, Store
from componentbase.backoff import Backoff
from componentbase.flags import Values
from componentbase.tasks import all_of

logger = logging.getLogger("apiserver.bootstrap")

Step = Callable[[], Awaitable[None]]

NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
REPAIR_SECONDS = 180.0
SERVICE_CIDR_SECONDS = 10.0
AT_ONCE = 8  # creations of one step
PRIORITY_TEXT = {
    "system-node-critical": "Used for system critical pods that must not be moved from their current node.",
    "system-cluster-critical": "Used for system critical pods that must run in the cluster, but can be "
    "moved to another node if necessary.",
}


class Bootstrap:
    """All hooks of one server. `run()` runs them once, then repeats the periodic ones."""

    def __init__(self, registry: Registry, scheme: Scheme, store: Store, values: Values) -> None:
        self._registry = registry
        self._scheme = scheme
        self._values = values
        self._allocator = ServiceAllocator(
            store, values.service_cluster_ip_range, values.service_node_port_range
        )
        self._service = KubernetesService(registry, scheme, store, values)
        self._steps: dict[str, Step] = {
            "start-system-namespaces-controller": self._namespaces,
            "rbac/bootstrap-roles": self._policy,
            "scheduling/bootstrap-system-priority-classes": self._priority_classes,
            "start-cluster-authentication-info-controller": self.publish_authentication_info,
            "start-legacy-token-tracking-controller": self._token_tracking,
            "start-service-ip-repair-controllers": self.repair,
            "bootstrap-controller": self._service.reconcile,
            "priority-and-fairness-config-producer": self._flow_control,
        }
        self.done: set[str] = set()
        self.finished = asyncio.Event()
        self.names = tuple(self._steps)

    def check(self, name: str) -> Callable[[], None]:
        def done() -> None:
            if name not in self.done:
                raise RuntimeError("not finished")

        return done

    async def run(self) -> None:
        await self._registry.cacher.ready.wait()
        await self._once()
        self.finished.set()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._service.keep(), name="kubernetes-service")
            tasks.create_task(
                self._repeat("service repair", self.repair, REPAIR_SECONDS), name="service-repair"
            )
            tasks.create_task(
                self._repeat("system namespaces", self._namespaces, 60.0), name="system-namespaces"
            )
            tasks.create_task(
                self._repeat("service CIDR", self._service_cidr, SERVICE_CIDR_SECONDS), name="service-cidr"
            )
            tasks.create_task(self._repeat("flow control", self._flow_control, 60.0), name="flow-control")
            tasks.create_task(
                self._repeat("token tracking", self._token_tracking, 60.0), name="token-tracking"
            )

    async def _once(self) -> None:
        """Run all steps. Others need the namespaces, and the Service `kubernetes` needs the repair of
        addresses. The rest runs side by side, because each step mostly waits for etcd.
        """
        first, last = "start-system-namespaces-controller", "bootstrap-controller"
        await self._until_done(first, self._steps[first])
        async with asyncio.TaskGroup() as tasks:
            for name, step in self._steps.items():
                if name not in (first, last):
                    tasks.create_task(self._until_done(name, step), name=name)
        await self._until_done(last, self._steps[last])

    async def leave(self) -> None:
        """Remove this server from the kubernetes Service."""
        await self._service.leave()

    async def _until_done(self, name: str, step: Step) -> None:
        backoff = Backoff(0.1, 5.0)
        while name not in self.done:
            try:
                await step()
                self.done.add(name)
            except (StatusError, StorageError) as error:
                delay = backoff.next()
                logger.warning("post-start hook %s failed: %s; again in %.1f s", name, error, delay)
                await asyncio.sleep(delay)

    @staticmethod
    async def _repeat(name: str, step: Step, seconds: float) -> None:
        while True:
            await asyncio.sleep(seconds)
            try:
                await step()
            except (StatusError, StorageError) as error:
                logger.warning("%s failed: %s", name, error)

    # -- steps -----------------------------------------------------------------------------------------------

    async def _namespaces(self) -> None:
        for name in NAMESPACES:
            namespace = {"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}}
            await self._ensure("", "v1", "namespaces", namespace)

    async def _policy(self) -> None:
        made = (
            ("clusterroles", policy.cluster_roles()),
            ("clusterrolebindings", policy.cluster_role_bindings()),
            ("roles", policy.roles()),
            ("rolebindings", policy.role_bindings()),
        )
        for resource, objects in made:
            await self._shared(partial(self._reconcile_policy, resource), objects)

    async def _shared(self, step: Callable[[Object], Awaitable[object]], objects: Iterable[Object]) -> None:
        """Run a step for each object, several at once, so that etcd can commit them together.

        The order is random. So servers that start together find most objects made by the others.
        """
        waiting = list(objects)
        self._registry.settings.rng.shuffle(waiting)

        async def work() -> None:
            while waiting:
                await step(waiting.pop())

        await all_of(work() for _ in range(AT_ONCE))

    async def _reconcile_policy(self, resource: str, wanted: Object) -> None:
        """Add missing parts to a role or binding, unless its annotation disables
        autoupdate. Nothing is removed.
        """
        kind, fields = self._kind(RBAC_GROUP, "v1", resource), wanted["metadata"]
        entry = self._registry.cacher.of(kind).get(
            f"{fields['namespace']}/{fields['name']}" if kind.namespaced else fields["name"]
        )
        if entry is None:
            await self._ensure(RBAC_GROUP, "v1", resource, wanted)
            return
        if lacks_nothing(entry.decoded(), wanted):
            return

        async def add(stored: Object) -> Object:
            return with_missing(stored, wanted)

        await self._registry.update(
            self._call(kind, "update", fields.get("namespace", ""), fields["name"]), add
        )

    async def _priority_classes(self) -> None:
        for name, value in SYSTEM_CLASSES.items():
            body = {
                "kind": "PriorityClass",
                "apiVersion": "scheduling.k8s.io/v1",
                "metadata": {"name": name},
                "value": value,
                "preemptionPolicy": "PreemptLowerPriority",
                "description": PRIORITY_TEXT[name],
            }
            if self._scheme.resource("scheduling.k8s.io", "v1", "priorityclasses"):
                await self._ensure("scheduling.k8s.io", "v1", "priorityclasses", body)

    async def _flow_control(self) -> None:
        """Create the default FlowSchemas and priority levels as objects, so that
        users can read and change them.
        """
        group = "flowcontrol.apiserver.k8s.io"
        made = (("prioritylevelconfigurations", flow_defaults.LEVELS), ("flowschemas", flow_defaults.SCHEMAS))
        for resource, objects in made:
            await self._shared(partial(self._ensure, group, "v1", resource), map(copy.deepcopy, objects))

    async def publish_authentication_info(self) -> None:
        data = await asyncio.to_thread(authentication_data, self._values)
        fields = {"name": "extension-apiserver-authentication", "namespace": "kube-system"}
        wanted = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": fields, "data": data}
        if await self._ensure("", "v1", "configmaps", wanted):
            return

        async def put(stored: Object) -> Object:
            return {**stored, "data": {**(stored.get("data") or {}), **data}}

        kind = self._kind("", "v1", "configmaps")
        await self._registry.update(self._call(kind, "update", "kube-system", fields["name"]), put)

    async def _token_tracking(self) -> None:
        """Record today as the first day on which uses of legacy tokens are recorded, unless there is an
        earlier day.

        The controller that deletes unused tokens needs it.
        """
        now = datetime.datetime.fromtimestamp(self._registry.settings.now(), datetime.UTC)
        today, fields = now.date().isoformat(), {"name": legacytokens.TRACKING, "namespace": "kube-system"}
        wanted = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": fields, "data": {"since": today}}
        kind = self._kind("", "v1", "configmaps")
        entry = self._registry.cacher.of(kind).get(f"kube-system/{legacytokens.TRACKING}")

        async def begin(stored: Object) -> Object:
            data = stored.get("data") or {}
            return {**stored, "data": {**data, **(legacytokens.tracked_since(stored, today) or {})}}

        if entry is None:
            await self._ensure("", "v1", "configmaps", wanted)
        elif legacytokens.tracked_since(entry.decoded(), today) is not None:
            await self._registry.update(self._call(kind, "update", "kube-system", fields["name"]), begin)

    async def repair(self) -> None:
        """Compare the allocated values with the Services."""
        await self._service_cidr()
        services = await self._registry.reader.list(self._kind("", "v1", "services"), "", ListOptions())
        await self._allocator.repair([entry.decoded() for entry in services.entries])

    async def _service_cidr(self) -> None:
        """Create the ServiceCIDR of this server's range. After a change of the flag, users delete the old."""
        created = o.format_time(self._registry.settings.now())
        cidr = cidr_object(self._values.service_cluster_ip_range, created)
        if await self._ensure("networking.k8s.io", "v1", "servicecidrs", cidr):
            await self._ready(cidr)

    async def _ready(self, cidr: Object) -> None:
        """Set the status of the new ServiceCIDR to ready. A creation cannot set the status."""

        async def put(stored: Object) -> Object:
            return {**stored, "status": cidr["status"]}

        kind = self._kind("networking.k8s.io", "v1", "servicecidrs")
        call = self._call(kind, "update", "", cidr["metadata"]["name"])
        call.subresource = "status"
        await self._registry.update(call, put)

    async def _ensure(self, group: str, version: str, resource: str, obj: Object) -> bool:
        """Create an object if it does not exist. True if it was created."""
        kind, fields = self._kind(group, version, resource), obj["metadata"]
        key = f"{fields['namespace']}/{fields['name']}" if kind.namespaced else fields["name"]
        if self._registry.cacher.of(kind).get(key) is not None:
            return False
        call = self._call(kind, "create", fields.get("namespace", ""), fields["name"])
        try:
            await self._registry.create(call, {**obj, "metadata": dict(fields)})
        except StatusError as error:
            if not errors.is_already_exists(error):
                raise
            return False
        return True

    def _kind(self, group: str, version: str, resource: str) -> Kind:
        kind = self._scheme.resource(group, version, resource)
        if kind is None:
            raise LookupError(f"the scheme does not serve {resource}.{version}.{group}")
        return kind

    @staticmethod
    def _call(kind: Kind, verb: str, namespace: str, name: str) -> Call:
        return Call(verb, kind, namespace, name, LOOPBACK)


def authentication_data(values: Values) -> dict[str, str]:
    """The settings with which extension API servers authenticate clients like this server does."""
    data: dict[str, str] = {}
    if values.client_ca_file:
        data["client-ca-file"] = Path(values.client_ca_file).read_text()
    if values.requestheader_client_ca_file:
        data["requestheader-client-ca-file"] = Path(values.requestheader_client_ca_file).read_text()
        data["requestheader-allowed-names"] = _json_list(values.requestheader_allowed_names)
        data["requestheader-username-headers"] = _json_list(values.requestheader_username_headers)
        data["requestheader-group-headers"] = _json_list(values.requestheader_group_headers)
        data["requestheader-extra-headers-prefix"] = _json_list(values.requestheader_extra_headers_prefix)
    return data


def _json_list(values: list[str]) -> str:
    return "[" + ",".join(f'"{value}"' for value in values) + "]"


def lacks_nothing(stored: Object, wanted: Object) -> bool:
    return with_missing(stored, wanted) == stored


def with_missing(stored: Object, wanted: Object) -> Object:
    """The stored role or binding with missing rules, subjects, labels and annotations added."""
    if (stored["metadata"].get("annotations") or {}).get(
        "rbac.authorization.kubernetes.io/autoupdate"
    ) == "false":
        return stored
    fields = dict(stored["metadata"])
    for name in ("labels", "annotations"):
        fields[name] = {**(fields.get(name) or {}), **wanted["metadata"][name]}
    out = {**stored, "metadata": fields}
    if "aggregationRule" in wanted:
        out.setdefault("aggregationRule", wanted["aggregationRule"])
    for name in ("rules", "subjects"):
        missing = [item for item in wanted.get(name) or [] if item not in (stored.get(name) or [])]
        if missing:
            out[name] = [*(stored.get(name) or []), *missing]
    return out
