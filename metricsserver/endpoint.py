"""Maintains the one EndpointSlice of the Service `metrics-server`, which contains only the leader.

Several servers scrape at different times. A client that reaches one and then another would see pods appear
and disappear. So only one of them scrapes and serves, and the Service leads to it.

The Service owns the slice, so both go with the add-on. A Service with a selector is that of another server.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
from typing import Any

from apimachinery import objects as o
from apimachinery.api import EndpointSlice, OwnerReference, Service
from apimachinery.errors import StatusError
from componentbase.backoff import Backoff
from kubeclient.informer import Informer
from kubeclient.resources import ENDPOINTSLICES, SERVICES
from kubeclient.rest import APPLY, ConnectionFailed, RestClient

MANAGER = "metrics-server"

log = logging.getLogger(__name__)


def slice_of(namespace: str, service: str, address: str, port: int) -> EndpointSlice:
    """The EndpointSlice with `address` as its only endpoint. Pure."""
    return {
        "apiVersion": ENDPOINTSLICES.api_version,
        "kind": ENDPOINTSLICES.kind,
        "metadata": {
            "name": service,
            "namespace": namespace,
            "labels": {
                "kubernetes.io/service-name": service,
                "endpointslice.kubernetes.io/managed-by": MANAGER,
            },
        },
        "addressType": f"IPv{ipaddress.ip_address(address).version}",
        "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
        "endpoints": [{"addresses": [address], "conditions": {"ready": True}}],
    }


def owned(wanted: EndpointSlice, service: Service | None) -> EndpointSlice | None:
    """The slice with its owner, or None if the Service needs none from us. Pure."""
    if service is None or o.spec(service).get("selector"):
        return None
    owner: OwnerReference = {
        "apiVersion": "v1",
        "kind": "Service",
        "name": o.name(service),
        "uid": o.uid(service),
    }
    return {**wanted, "metadata": {**wanted["metadata"], "ownerReferences": [owner]}}


def leads_alike(found: EndpointSlice | None, wanted: EndpointSlice) -> bool:
    """True if both slices lead to the same endpoint, and have the same owner. Pure."""
    return found is not None and _leads_to(found) == _leads_to(wanted)


def _leads_to(endpoint_slice: EndpointSlice) -> tuple[Any, ...]:
    service = (endpoint_slice["metadata"].get("labels") or {}).get("kubernetes.io/service-name")
    ports = [(each.get("name"), each.get("port")) for each in endpoint_slice.get("ports") or ()]
    endpoints = endpoint_slice.get("endpoints") or ()
    ready = [(each["addresses"], (each.get("conditions") or {}).get("ready")) for each in endpoints]
    owners = [each["uid"] for each in o.owner_references(endpoint_slice)]
    return service, owners, endpoint_slice.get("addressType"), ports, ready


class Endpoint:
    """Restores the slice whenever it is changed.

    A former leader that was paused may write it once more before it notices that its lease is lost. The
    present leader sees that and writes again.
    """

    def __init__(self, client: RestClient, wanted: EndpointSlice) -> None:
        self._client, self._wanted = client, wanted
        metadata = wanted["metadata"]
        self._name, self._namespace = metadata["name"], metadata["namespace"]

    async def keep(self) -> None:
        """Run until cancelled."""
        only, key = f"metadata.name={self._name}", f"{self._namespace}/{self._name}"
        slices = Informer(self._client, ENDPOINTSLICES, namespace=self._namespace, field_selector=only)
        services = Informer(self._client, SERVICES, namespace=self._namespace, field_selector=only)
        changed = asyncio.Event()

        def wake(*_: object) -> None:
            changed.set()

        async with asyncio.TaskGroup() as group:
            for informer in (slices, services):
                informer.add_handler(wake, wake, wake)
                group.create_task(informer.run(), name=f"informer/{informer.gvr.resource}")
            backoff = Backoff(0.2, 5.0)
            while True:
                changed.clear()
                try:
                    wanted = owned(self._wanted, services.store.get(key))
                    if wanted and not leads_alike(slices.store.get(key), wanted):
                        await self._write(wanted)
                except (StatusError, ConnectionFailed) as error:
                    log.warning("the endpoint cannot be written: %s", error)
                    await asyncio.sleep(backoff.next())
                    continue
                backoff.reset()
                await changed.wait()

    async def _write(self, wanted: EndpointSlice) -> None:
        params = {"fieldManager": MANAGER, "force": "true"}
        await self._client.patch(
            ENDPOINTSLICES, self._name, wanted, self._namespace, content_type=APPLY, params=params
        )
