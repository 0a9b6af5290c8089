"""The Service `kubernetes` and its Endpoints: the addresses of all running apiservers.

Each server has a key below /registry/masterleases/ that expires unless it is renewed. Endpoints and
EndpointSlice are updated from the existing keys (pkg/controlplane/reconcilers/lease.go). The
address of a dead server therefore disappears after some seconds, and servers never remove each
other's addresses by mistake. A server whose own key has expired removes none in that round: the same slow
etcd may have cost the others theirs.
"""

from __future__ import annotations

import contextlib
import logging

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Scheme
from apiserver.options import service_ranges
from apiserver.registry.backends import routable
from apiserver.registry.call import Call
from apiserver.registry.ownwrites import create_if_missing
from apiserver.registry.registry import Registry
from apiserver.request.user import LOOPBACK
from apiserver.storage import codec
from apiserver.storage.interface import PREFIX, KeyExists, RevisionMismatch, StorageError, Store
from componentbase.flags import Values

logger = logging.getLogger("apiserver.bootstrap")


LEASES = f"{PREFIX}masterleases/"
LEASE_TTL = 15
RENEW_SECONDS = 10.0  # from start to start, or a slow round would let the key expire
MANAGED = "endpointslice.kubernetes.io/skip-mirror"


class KubernetesService:
    def __init__(self, registry: Registry, scheme: Scheme, store: Store, values: Values) -> None:
        self._registry = registry
        self._scheme = scheme
        self._store = store
        self._address = values.advertise_address
        self._port = values.secure_port
        # Pods cannot use an address that only this machine reaches, and it is not a valid endpoint.
        self._enabled = values.endpoint_reconciler_type == "lease" and routable(self._address)
        if values.endpoint_reconciler_type == "lease" and self._address and not self._enabled:
            logger.warning(
                "--advertise-address: pods cannot reach %s, so it is no endpoint of the Service kubernetes",
                self._address,
            )
        self._service_ip = str(service_ranges(values.service_cluster_ip_range)[0][1])
        self._node_port = values.kubernetes_service_node_port
        self._node_port_is_checked = False
        self._had_key = False

    async def reconcile(self) -> None:
        """Renew this server's lease, then update the Service, Endpoints and EndpointSlice."""
        await self._service()
        if not self._enabled:
            return
        lapsed = not await self._renew() and self._had_key
        self._had_key = True
        page = await self._store.list(LEASES)
        addresses = {item.key[len(LEASES) :] for item in page.items}
        if lapsed or self._address not in addresses:
            addresses |= self._published()
        await self._publish(sorted(addresses))

    def _cached(self, group: str, resource: str) -> Object:
        kind = self._scheme.resource(group, "v1", resource)
        entry = self._registry.cacher.of(kind).get("default/kubernetes") if kind else None
        return entry.decoded() if entry else {}

    def _published(self) -> set[str]:
        subsets = self._cached("", "endpoints").get("subsets")
        return {address["ip"] for subset in subsets or () for address in subset.get("addresses") or ()}

    async def leave(self) -> None:
        """Remove this server's address at a graceful shutdown."""
        if not self._enabled:
            return
        with contextlib.suppress(StatusError, StorageError):
            found, _ = await self._store.get(LEASES + self._address)
            if found is not None:
                await self._store.delete(found.key, found.revision)
            page = await self._store.list(LEASES)
            await self._publish(sorted({item.key[len(LEASES) :] for item in page.items}))

    async def _renew(self) -> bool:
        """Write the key again, with a lease that outlasts the next renewal. False if it was gone."""
        key = LEASES + self._address
        found, _ = await self._store.get(key)
        counter = codec.decode(found.value)["metadata"].get("generation", 0) + 1 if found else 1
        value = codec.encode(
            {
                "kind": "Endpoints",
                "apiVersion": "v1",
                "metadata": {"generation": counter},
                "subsets": [{"addresses": [{"ip": self._address}]}],
            }
        )
        with contextlib.suppress(KeyExists, RevisionMismatch):
            if found is None:
                await self._store.create(key, value, ttl=LEASE_TTL)
            else:
                await self._store.update(key, value, found.revision, ttl=LEASE_TTL)
        return found is not None

    async def _service(self) -> None:
        fields = {
            "name": "kubernetes",
            "namespace": "default",
            "labels": {"component": "apiserver", "provider": "kubernetes"},
        }
        ports = [{"name": "https", "port": 443, "protocol": "TCP", "targetPort": self._port}]
        if self._node_port:
            ports[0]["nodePort"] = self._node_port
        spec = {
            "type": "NodePort" if self._node_port else "ClusterIP",
            "clusterIP": self._service_ip,
            "clusterIPs": [self._service_ip],
            "ports": ports,
            "sessionAffinity": "None",
        }
        service = {"kind": "Service", "apiVersion": "v1", "metadata": fields, "spec": spec}
        await create_if_missing(self._registry, self._scheme.built_in("", "services"), service)
        # Only at the start, or servers with different flags would undo each other's change for ever.
        if not self._node_port_is_checked:
            await self._correct_node_port(spec)
            self._node_port_is_checked = True

    async def _correct_node_port(self, wanted: Object) -> None:
        service = self._cached("", "services")
        ports = (service.get("spec") or {}).get("ports")
        if not ports or ports[0].get("nodePort", 0) == self._node_port:
            return

        async def change(stored: Object) -> Object:
            stored["spec"].update(type=wanted["type"], ports=wanted["ports"])
            return stored

        kind = self._scheme.built_in("", "services")
        await self._registry.update(Call("update", kind, "default", "kubernetes", LOOPBACK), change)

    async def _publish(self, addresses: list[str]) -> None:
        if set(addresses) != self._published():
            logger.info('Resetting endpoints for master service "kubernetes" to [%s]', " ".join(addresses))
        ports = [{"name": "https", "port": self._port, "protocol": "TCP"}]
        subsets = [{"addresses": [{"ip": ip} for ip in addresses], "ports": ports}] if addresses else []
        labels = {MANAGED: "true"}
        fields = {"name": "kubernetes", "namespace": "default", "labels": labels}
        endpoints = {"kind": "Endpoints", "apiVersion": "v1", "metadata": fields, "subsets": subsets}
        await self._put("", "endpoints", endpoints, ("subsets",))
        sliced = {
            "kind": "EndpointSlice",
            "apiVersion": "discovery.k8s.io/v1",
            "metadata": {
                "name": "kubernetes",
                "namespace": "default",
                "labels": {"kubernetes.io/service-name": "kubernetes"},
            },
            "addressType": "IPv6" if ":" in self._address else "IPv4",
            "endpoints": [{"addresses": [ip], "conditions": {"ready": True}} for ip in addresses],
            "ports": ports,
        }
        await self._put("discovery.k8s.io", "endpointslices", sliced, ("endpoints", "ports"))

    async def _put(self, group: str, resource: str, obj: Object, parts: tuple[str, ...]) -> None:
        """Create the object, or update these parts if they differ."""
        cached = self._cached(group, resource)
        if all(cached.get(part) == obj[part] for part in parts):
            return
        kind = self._scheme.built_in(group, resource)
        if await create_if_missing(self._registry, kind, obj):
            return

        async def change(stored: Object) -> Object:
            return {**stored, **{part: obj[part] for part in parts}}

        await self._registry.update(Call("update", kind, "default", "kubernetes", LOOPBACK), change)
