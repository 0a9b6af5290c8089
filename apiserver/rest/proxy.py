"""pods/proxy and services/proxy: requests passed on to a pod or a Service.

The name in the path may have a scheme and a port: `[https:]name[:port]`. A pod is reached at its own address,
a Service at a random ready endpoint. Credentials are not passed on. As in Kubernetes, the certificates of
these servers are not verified.
"""

from __future__ import annotations

import random
from collections.abc import Mapping

from apimachinery import errors
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.registry import backends
from apiserver.registry.registry import Registry
from apiserver.request.message import AnyResponse, Request
from apiserver.rest.connect import admitted
from apiserver.rest.kubelet import split_name, unverified
from apiserver.rest.resources import Endpoint
from apiserver.rest.reverseproxy import hand_on


class BackendProxy:
    """The endpoints of pods/proxy and services/proxy."""

    def __init__(self, registry: Registry, scheme: Scheme) -> None:
        self._registry = registry
        self._backends = backends.Backends(registry.cacher, scheme)
        self._context = unverified()

    def table(self) -> dict[tuple[str, str, str], Mapping[str, Endpoint]]:
        return {
            ("", "pods", "proxy"): {"*": admitted(self._registry, self.to_pod)},
            ("", "services", "proxy"): {"*": admitted(self._registry, self.to_service)},
        }

    async def to_pod(self, request: Request, kind: Kind) -> AnyResponse:
        scheme, name, port = split_name(request.info.name)
        pod = (await self._registry.reader.get(kind, request.info.namespace, name)).decoded()
        address = (pod.get("status") or {}).get("podIP")
        if not address or not backends.routable(address):
            raise errors.bad_request("address not allowed")
        where = address, _pod_port(pod, port, scheme)
        return await hand_on(request, f"{scheme}://{backends.authority(where)}", self._context)

    async def to_service(self, request: Request, kind: Kind) -> AnyResponse:
        info = request.info
        scheme, name, port = split_name(info.name)
        service = (await self._registry.reader.get(kind, info.namespace, name)).decoded()
        base = f"{scheme}://{backends.authority(self._endpoint(service, port))}"
        return await hand_on(request, base, self._context)

    def _endpoint(self, service: Object, wanted: str) -> tuple[str, int]:
        """A ready endpoint behind a Service's port. Raises 503 if there is none."""
        name = service["metadata"]["name"]
        ports = service["spec"].get("ports") or []
        if not wanted and len(ports) == 1:
            chosen = ports[0]
        else:
            chosen = next((port for port in ports if wanted in (port.get("name"), str(port["port"]))), None)
        if chosen is None:
            raise errors.service_unavailable(
                f'no service port "{wanted}" found for service "{name}"', retry_after=0
            )
        try:
            found = self._backends.endpoints(service, chosen.get("name", ""))
        except backends.NoBackend as error:
            raise errors.service_unavailable(error.dial_error(), retry_after=0) from None
        return random.choice(found)


def _pod_port(pod: Object, wanted: str, scheme: str) -> int:
    """The port number for a number or a port name.
    Without either it is the pod's first port, or the port of the scheme.
    """
    if wanted.isdigit():
        return int(wanted)
    ports = [port for item in pod["spec"].get("containers") or () for port in item.get("ports") or ()]
    for port in ports:
        if not wanted or port.get("name") == wanted:
            return int(port["containerPort"])
    if wanted:
        raise errors.bad_request(f'pod {pod["metadata"]["name"]} has no port named "{wanted}"')
    return 443 if scheme == "https" else 80


__all__ = ["BackendProxy", "split_name"]
