"""Post-start hooks: they create the objects that every cluster needs, and maintain some of them.

Each hook is a named, idempotent step. Several servers may run them at once, because every
write is a compare-and-swap or a creation that accepts an existing object. A step that fails is repeated
in the background, and holds up no other.

/readyz fails until every hook has succeeded once, so that the first clients of a new cluster find these
objects. A cluster that is in use waits only briefly. Its webhooks see these writes too, and after a restart
of the whole cluster their pods cannot start before the server is ready. Admission manifests apply even in a
new cluster, so with them /readyz does not wait for a hook that has failed.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import datetime
import logging
import math
import socket
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import cached_property, partial
from typing import NamedTuple

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.admission.pods import SYSTEM_CLASSES
from apiserver.allocation.addresses import Owner
from apiserver.allocation.services import ServiceAllocator, addresses_of
from apiserver.auth import legacytokens, policy
from apiserver.auth.policyhelpers import RBAC_GROUP
from apiserver.bootstrap import authenticationinfo, identity, servicecidr
from apiserver.bootstrap.kubernetes_service import RENEW_SECONDS, KubernetesService
from apiserver.flowcontrol import defaults as flow_defaults
from apiserver.kinds.serviceaddresses import ADDRESSES, cidr_object
from apiserver.options import service_ranges
from apiserver.registry.call import Call
from apiserver.registry.ownwrites import create_if_missing
from apiserver.registry.registry import Registry
from apiserver.request.options import DeleteOptions, ListOptions
from apiserver.request.user import LOOPBACK
from apiserver.storage.interface import Store
from apiserver.storage.watchcache import Derived
from componentbase import features
from componentbase.backoff import Backoff
from componentbase.clock import until_beat
from componentbase.failures import Contained
from componentbase.flags import Values
from componentbase.tasks import all_of

logger = logging.getLogger("apiserver.bootstrap")

Step = Callable[[], Awaitable[None]]
Write = Callable[[str, Object], Awaitable[object]]  # takes a resource and an object

NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
REPAIR_SECONDS = 180.0
RESTORE_SECONDS = 5.0  # for which a Service can lack its IPAddress, so that another one could take it
SERVICE_CIDR_SECONDS = 10.0
CHECK_SECONDS = 60.0
SHORTEST_PAUSE = 2.0
PATIENCE_SECONDS = 2.0  # for which a cluster in use waits for each stage of hooks
ADMISSION_GROUP = "admissionregistration.k8s.io"
AT_ONCE = 8  # creations of one step
PRIORITY_TEXT = {
    "system-node-critical": "Used for system critical pods that must not be moved from their current node.",
    "system-cluster-critical": "Used for system critical pods that must run in the cluster, but can be "
    "moved to another node if necessary.",
}


NAMESPACE_HOOK = "start-system-namespaces-controller"
SERVICE_HOOK = "bootstrap-controller"
IDENTITY_HOOKS = "start-kube-apiserver-identity-lease"
LEASES = ("coordination.k8s.io", "leases")
SERVICE_CIDRS = ("networking.k8s.io", "servicecidrs")


class NotWritten(Exception):
    """A step could not write some of its objects."""


class Hook(NamedTuple):
    step: Step
    period: float | None = None  # most seconds between two starts; None ends it at its first success


class Bootstrap:
    """All hooks of one server. `run()` runs them once, then repeats the periodic ones."""

    def __init__(
        self, registry: Registry, scheme: Scheme, store: Store, values: Values, *, has_manifests: bool = False
    ) -> None:
        self._has_manifests = has_manifests
        self._registry = registry
        self._scheme = scheme
        self._values = values
        self._allocator = ServiceAllocator(
            store, values.service_cluster_ip_range, values.service_node_port_range
        )
        self._service = KubernetesService(registry, scheme, store, values)
        self._has_published_authentication = False
        self._reported_cidr_problem: servicecidr.Problem | None = None
        self._next_repair = -math.inf
        self._hooks = {
            NAMESPACE_HOOK: Hook(self._namespaces, CHECK_SECONDS),
            "rbac/bootstrap-roles": Hook(self._policy),
            "scheduling/bootstrap-system-priority-classes": Hook(self._priority_classes),
            "start-cluster-authentication-info-controller": Hook(self._authentication_info, CHECK_SECONDS),
            "start-legacy-token-tracking-controller": Hook(self._token_tracking, CHECK_SECONDS),
            "start-kubernetes-service-cidr-controller": Hook(self._service_cidr, SERVICE_CIDR_SECONDS),
            "start-service-ip-repair-controllers": Hook(self._repair_when_due, RESTORE_SECONDS),
            SERVICE_HOOK: Hook(self._service.reconcile, RENEW_SECONDS),
            "priority-and-fairness-config-producer": Hook(self._flow_control, CHECK_SECONDS),
        }
        self._run_id = registry.settings.new_uid()
        if features.enabled("APIServerIdentity") and scheme.resource("coordination.k8s.io", "v1", "leases"):
            self._hooks[f"{IDENTITY_HOOKS}-controller"] = Hook(self._renew_identity, identity.RENEW_SECONDS)
            self._hooks[f"{IDENTITY_HOOKS}-garbage-collector"] = Hook(self._collect_identities, CHECK_SECONDS)
        self.names = tuple(self._hooks)
        # Set when a hook has succeeded, or when nothing waits for it any longer.
        self._passed = {name: asyncio.Event() for name in self.names}
        self.finished = asyncio.Event()

    def check(self, name: str) -> Callable[[], None]:
        def done() -> None:
            if not self._passed[name].is_set():
                raise RuntimeError("not finished")

        return done

    async def run(self) -> None:
        """The others need the namespaces. They run side by side, because each mostly waits for etcd.

        The Service `kubernetes` comes last. It needs the repair of addresses, and shows later servers that
        the cluster is set up.
        """
        await self._registry.cacher.ready.wait()
        others = [name for name in self.names if name not in (NAMESPACE_HOOK, SERVICE_HOOK)]
        async with asyncio.TaskGroup() as group:
            for stage in ([NAMESPACE_HOOK], others, [SERVICE_HOOK]):
                for name in stage:
                    group.create_task(self._run_hook(name), name=name)
                await self._wait_for_hooks(stage)
            self.finished.set()

    async def leave(self) -> None:
        """Remove this server from the kubernetes Service."""
        await self._service.leave()

    async def _run_hook(self, name: str) -> None:
        step, period = self._hooks[name]
        now = asyncio.get_running_loop().time
        backoff = Backoff(0.1, 5.0)
        while True:
            began = now()
            with Contained(logger, "post-start hook failed, trying again", hook=name) as attempt:
                await step()
            if attempt.failed:
                if self._has_manifests:
                    self._passed[name].set()
                await asyncio.sleep(backoff.next())
                continue
            self._passed[name].set()
            if period is None:
                return
            backoff.reset()
            # On the beat, the hooks of all servers on a machine share their wake-ups and etcd's commits.
            await asyncio.sleep(max(began + until_beat(began, period) - now(), SHORTEST_PAUSE))

    async def _wait_for_hooks(self, names: Sequence[str]) -> None:
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PATIENCE_SECONDS):
                    for name in names:
                        await self._passed[name].wait()
                return
            if self._is_cluster_in_use():
                break
        for name in names:
            if not self._passed[name].is_set():
                logger.warning("post-start hook goes on in the background", extra={"hook": name})
                self._passed[name].set()

    def _is_cluster_in_use(self) -> bool:
        """True if a server has completed its hooks before, or if users have put rules into admission."""
        cacher = self._registry.cacher
        if cacher.of(self._scheme.built_in("", "services")).get("default/kubernetes") is not None:
            return True
        return any(cacher.of(kind).entries for kind in self._scheme if kind.group == ADMISSION_GROUP)

    # -- steps -----------------------------------------------------------------------------------------------

    async def _namespaces(self) -> None:
        wanted = [
            {"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}} for name in NAMESPACES
        ]
        await self._write_all(partial(self._ensure, ""), [("namespaces", wanted)])

    async def _policy(self) -> None:
        made = (
            ("clusterroles", policy.cluster_roles()),
            ("clusterrolebindings", policy.cluster_role_bindings()),
            ("roles", policy.roles()),
            ("rolebindings", policy.role_bindings()),
        )
        await self._write_all(self._reconcile_policy, made)

    async def _write_all(self, write: Write, by_resource: Iterable[tuple[str, Iterable[Object]]]) -> None:
        """Write each object, several at once, so that etcd can commit them together.

        The order within a resource is random. So servers that start together find most objects made by the
        others. An object that admission refuses does not keep the rest. Raises NotWritten.
        """
        refusals: list[str] = []

        async def work(resource: str, waiting: list[Object]) -> None:
            while waiting:
                obj = waiting.pop()
                try:
                    await write(resource, obj)
                except StatusError as error:
                    refusals.append(f"{resource} {o.key(obj)}: {error}")

        for resource, objects in by_resource:
            waiting = list(objects)
            self._registry.settings.rng.shuffle(waiting)
            await all_of(work(resource, waiting) for _ in range(AT_ONCE))
        if refusals:
            raise NotWritten(f"{min(refusals)} (failed writes: {len(refusals)})")

    async def _reconcile_policy(self, resource: str, wanted: Object) -> None:
        """Add missing parts to a role or binding, unless its annotation disables
        autoupdate. Nothing is removed.
        """
        kind, fields = self._scheme.built_in(RBAC_GROUP, resource), wanted["metadata"]
        entry = self._registry.cacher.of(kind).get(o.key(wanted))
        if entry is None:
            await self._ensure(RBAC_GROUP, resource, self._as_restricted(kind, wanted))
            return
        if lacks_nothing(entry.decoded(), wanted):
            return

        async def add(stored: Object) -> Object:
            return with_missing(stored, wanted)

        await self._registry.update(
            self._call(kind, "update", fields.get("namespace", ""), fields["name"]), add
        )

    def _as_restricted(self, kind: Kind, wanted: Object) -> Object:
        """Who has closed discovery to anonymous users does not want health and version opened to them."""
        if (kind.resource, o.name(wanted)) != ("clusterrolebindings", "system:public-info-viewer"):
            return wanted
        entry = self._registry.cacher.of(kind).get("system:discovery")
        if entry is None:
            return wanted
        source = entry.decoded()
        metadata = {**wanted["metadata"], "labels": o.labels(source), "annotations": o.annotations_of(source)}
        return with_missing({**wanted, "metadata": metadata, "subjects": source.get("subjects", [])}, wanted)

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
                await self._ensure("scheduling.k8s.io", "priorityclasses", body)

    async def _flow_control(self) -> None:
        """Create the default FlowSchemas and priority levels as objects, so that
        users can read and change them.
        """
        group = "flowcontrol.apiserver.k8s.io"
        made = (("prioritylevelconfigurations", flow_defaults.LEVELS), ("flowschemas", flow_defaults.SCHEMAS))
        await self._write_all(partial(self._ensure, group), copy.deepcopy(made))

    async def _renew_identity(self) -> None:
        """Create or renew the Lease of this server."""
        lease = identity.lease_of(socket.gethostname(), self._run_id, self._registry.settings.now())
        if await self._ensure(*LEASES, lease):
            return

        async def renew(stored: Object) -> Object:
            return {**(stored or lease), "spec": dict(lease["spec"])}

        call = self._call(self._scheme.built_in(*LEASES), "update", identity.NAMESPACE, o.name(lease))
        await self._registry.update(call, renew)

    async def _collect_identities(self) -> None:
        """Delete the Leases of servers that are gone."""
        kind = self._scheme.built_in(*LEASES)
        for entry in self._registry.reader.selected(kind, identity.NAMESPACE, ListOptions()):
            lease = entry.decoded()
            if not identity.is_expired(lease, self._registry.settings.now()):
                continue
            call = self._call(kind, "delete", identity.NAMESPACE, o.name(lease))
            call.options = DeleteOptions(resource_version=lease["metadata"]["resourceVersion"])
            # Another server may be faster, or the Lease's own may be back.
            with errors.ignoring(errors.is_not_found, errors.is_conflict):
                await self._registry.delete(call, call.options)

    async def publish_authentication_info(self) -> None:
        """Publish CAs that have changed. If that fails, the hook tries again."""
        self._has_published_authentication = False
        await self._authentication_info()

    async def _authentication_info(self) -> None:
        # Only once for each change, so that an administrator can remove an old CA.
        if not self._has_published_authentication:
            await self._write_authentication_info()
            self._has_published_authentication = True

    async def _write_authentication_info(self) -> None:
        own = await asyncio.to_thread(authenticationinfo.authentication_data, self._values)
        now = self._registry.settings.now()
        fields = {"name": "extension-apiserver-authentication", "namespace": "kube-system"}
        wanted = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": fields, "data": own}
        kind = self._scheme.built_in("", "configmaps")
        if entry := self._registry.cacher.of(kind).get(o.key(wanted)):
            published = entry.decoded().get("data") or {}
            if authenticationinfo.merged(published, own, now) == published:
                return
        if await self._ensure("", "configmaps", wanted):
            return

        async def put(stored: Object) -> Object:
            return {**stored, "data": authenticationinfo.merged(stored.get("data") or {}, own, now)}

        await self._registry.update(self._call(kind, "update", "kube-system", fields["name"]), put)

    async def _token_tracking(self) -> None:
        """Record today as the first day on which uses of legacy tokens are recorded, unless there is an
        earlier day.

        The controller that deletes unused tokens needs it.
        """
        now = datetime.datetime.fromtimestamp(self._registry.settings.now(), datetime.UTC)
        today, fields = now.date().isoformat(), {"name": legacytokens.TRACKING, "namespace": "kube-system"}
        wanted = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": fields, "data": {"since": today}}
        kind = self._scheme.built_in("", "configmaps")
        entry = self._registry.cacher.of(kind).get(f"kube-system/{legacytokens.TRACKING}")

        async def begin(stored: Object) -> Object:
            data = stored.get("data") or {}
            return {**stored, "data": {**data, **(legacytokens.tracked_since(stored, today) or {})}}

        if entry is None:
            await self._ensure("", "configmaps", wanted)
        elif legacytokens.tracked_since(entry.decoded(), today) is not None:
            await self._registry.update(self._call(kind, "update", "kube-system", fields["name"]), begin)

    async def _service_cidr(self) -> None:
        """Create the ServiceCIDR of this server's ranges.

        It can gain a second family. After any other change of the flag, users delete the old one.
        """
        created = o.format_time(self._registry.settings.now())
        ranges = [str(each) for each in service_ranges(self._values.service_cluster_ip_range)]
        cidr = cidr_object(ranges, created)
        kind, name = self._scheme.built_in(*SERVICE_CIDRS), o.name(cidr)
        entry = self._registry.cacher.of(kind).get(name)
        stored = entry.decoded() if entry else cidr

        async def add_family(latest: Object) -> Object:
            return {**latest, "spec": cidr["spec"]}

        try:
            if await self._ensure(*SERVICE_CIDRS, cidr):
                await self._ready(cidr)
            elif len(ranges) == 2 and stored["spec"]["cidrs"] == ranges[:1]:
                logger.info(
                    "Updating default ServiceCIDR from single-stack to dual-stack", extra={"to": ranges}
                )
                await self._registry.update(self._call(kind, "update", "", name), add_family)
            else:
                await self._report_cidr_problem(stored, servicecidr.find_problem(stored, ranges))
        except StatusError:
            await self._report_cidr_problem(stored, servicecidr.NOT_WRITTEN)
            raise

    async def _report_cidr_problem(self, cidr: Object, problem: servicecidr.Problem | None) -> None:
        """Log a new problem of the default ServiceCIDR, and record an event."""
        is_new = problem != self._reported_cidr_problem
        self._reported_cidr_problem = problem
        if problem is None or not is_new:
            return
        logger.warning("%s", problem.message)
        event = servicecidr.build_event(cidr, problem, self._registry.settings.now())
        with contextlib.suppress(StatusError):  # the log has it, and readiness must not wait for an event
            await self._ensure("", "events", event)

    async def _repair_when_due(self) -> None:
        """A repair reads etcd. It must also be rare, or it would free what a slow write has just taken."""
        now = asyncio.get_running_loop().time()
        if now < self._next_repair:
            await self._restore_missing_addresses()
            return
        await self.repair()
        self._next_repair = now + REPAIR_SECONDS

    @cached_property
    def _cluster_ips(self) -> Derived[set[str]]:
        """By the key of each Service."""
        services = self._registry.cacher.of(self._scheme.built_in("", "services"))
        return Derived(services, lambda entry: addresses_of(entry.decoded()))

    async def _restore_missing_addresses(self) -> None:
        """Create the IPAddresses of Services again. Both caches are at one revision, so neither lags."""
        held = self._registry.cacher.of(self._scheme.built_in("networking.k8s.io", ADDRESSES))
        self._cluster_ips.update()
        missing: dict[str, Owner] = {}
        for key, addresses in self._cluster_ips.values.items():
            namespace, _, name = key.partition("/")
            for address in addresses:
                if held.get(address) is None:
                    missing[address] = namespace, name
        await self._allocator.restore(missing)

    async def repair(self) -> None:
        """Compare the allocated addresses and ports with the Services."""
        services = await self._registry.reader.list(self._scheme.built_in("", "services"), "", ListOptions())
        await self._allocator.repair([entry.decoded() for entry in services.entries])

    async def _ready(self, cidr: Object) -> None:
        """Set the status of the new ServiceCIDR to ready. A creation cannot set the status."""

        async def put(stored: Object) -> Object:
            return {**stored, "status": cidr["status"]}

        kind = self._scheme.built_in(*SERVICE_CIDRS)
        call = self._call(kind, "update", "", cidr["metadata"]["name"])
        call.subresource = "status"
        await self._registry.update(call, put)

    async def _ensure(self, group: str, resource: str, obj: Object) -> bool:
        return await create_if_missing(self._registry, self._scheme.built_in(group, resource), obj)

    @staticmethod
    def _call(kind: Kind, verb: str, namespace: str, name: str) -> Call:
        return Call(verb, kind, namespace, name, LOOPBACK)


def lacks_nothing(stored: Object, wanted: Object) -> bool:
    return with_missing(stored, wanted) == stored


def with_missing(stored: Object, wanted: Object) -> Object:
    """The stored role or binding with missing rules, subjects, labels and annotations added."""
    if o.annotations_of(stored).get("rbac.authorization.kubernetes.io/autoupdate") == "false":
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
