"""Checks one extension API server, and keeps its documents. The three results are independent:

- It is *available* if its group version responds with success, whatever the body. Then it gets requests.
- Its discovery is *stale* if the last attempt gave no valid document. The resources before that stay listed.
- An OpenAPI document that is missing or invalid leaves the last one in place.

Upstream: kube-aggregator's available controller, `handler_discovery.go` and the OpenAPI aggregators.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable
from dataclasses import replace

from apimachinery.objects import Object
from apiserver.aggregation import documents, openapi
from apiserver.aggregation.documents import Documents, GroupVersion
from apiserver.aggregation.remote import ProxyIdentity, Remote
from apiserver.kinds.apiservices import AVAILABLE
from apiserver.registry.backends import Address, Backends, NoBackend
from apiserver.registry.webhookresponses import Unusable, error_of
from kubeclient.http1.message import Response

logger = logging.getLogger("apiserver.aggregation")

Endpoints = tuple[Address, ...] | str  # or why there are none


class Extension:
    """The server of an APIService. Another spec needs another instance."""

    def __init__(self, service: Object, backends: Backends, identity: ProxyIdentity) -> None:
        self.service = service
        self.name: str = service["metadata"]["name"]
        self.documents = Documents()
        self.is_stale = True
        self._bundle_error = ""
        try:
            self.remote = Remote(service["spec"], backends, identity)
        except (ValueError, ssl.SSLError) as error:
            self.remote = Remote({**service["spec"], "caBundle": ""}, backends, ProxyIdentity())
            self._bundle_error = f"unable to load root certificates: {error}"
        # The controller schedules the checks with these.
        self.task: asyncio.Task[None] | None = None
        self.checked_endpoints: Endpoints = ""
        self.due = 0.0  # monotonic time

    def is_for(self, service: Object) -> bool:
        same_object = service["metadata"].get("uid") == self.service["metadata"].get("uid")
        return bool(same_object and service["spec"] == self.service["spec"])

    def endpoints(self) -> Endpoints:
        try:
            return tuple(sorted(self.remote.addresses()))
        except NoBackend as error:
            return str(error)

    async def close(self) -> None:
        if self.task is not None:
            self.task.cancel()
            await asyncio.wait([self.task])
        await self.remote.close()

    async def check(self) -> Object:
        """Fetch the documents, and return the condition Available."""
        path = "/" + documents.openapi_path(self.remote.group_version)
        url = f"https://{self.remote.host}{path}"
        try:
            self.remote.addresses()
            if self._bundle_error:
                raise Unusable(self._bundle_error)
            response = await self.remote.fetch(path)
        except NoBackend as error:
            self.is_stale = True
            return _condition("False", error.reason, str(error))
        except Unusable as error:
            self.is_stale = True
            return _failed_check(url, str(error))
        await self._update_discovery(response)
        if not 200 <= response.status < 300:
            return _failed_check(url, f"bad status from {url}: {response.status}")
        await self._update_openapi()
        return _condition("True", "Passed", "all checks passed")

    async def _update_discovery(self, resource_list: Response) -> None:
        """Aggregated discovery is preferred, and some servers have no other."""
        try:
            response = await self.remote.fetch("/apis", documents.ACCEPT_AGGREGATED)
            if response.status == 503:
                raise error_of(response)
            if response.status == 200 and documents.AGGREGATED in response.headers.get("content-type", ""):
                resources = await self._decode(documents.decode_aggregated, response.content)
            elif resource_list.status == 200:
                resources = await self._decode(documents.decode_resource_list, resource_list.content)
            else:
                raise error_of(resource_list)
        except Unusable as error:
            logger.warning("APIService %s: its discovery is stale: %s", self.name, error)
            self.is_stale = True
        else:
            self.documents = replace(self.documents, resources=resources)
            self.is_stale = False

    async def _update_openapi(self) -> None:
        known = self.documents
        url = await self._fetch_optional("/openapi/v3", openapi.v3_url, known.openapi_v3)
        if "hash=" in url and url == known.openapi_v3 and known.openapi_v2:
            return  # the types have not changed
        part = await self._fetch_optional("/openapi/v2", openapi.v2_part, known.openapi_v2)
        if part == known.openapi_v2:
            part = known.openapi_v2  # its encoding is cached by identity
        self.documents = replace(known, openapi_v3=url, openapi_v2=part)

    async def _fetch_optional[T](self, path: str, decode: Callable[[bytes, GroupVersion], T], last: T) -> T:
        try:
            response = await self.remote.fetch(path)
            return await self._decode(decode, response.content) if response.status == 200 else last
        except Unusable as error:
            logger.warning("APIService %s: %s: %s", self.name, path, error)
            return last

    async def _decode[T](self, decode: Callable[[bytes, GroupVersion], T], body: bytes) -> T:
        """A document can have megabytes."""
        return await asyncio.to_thread(decode, body, self.remote.group_version)


def _failed_check(url: str, why: str) -> Object:
    return _condition("False", "FailedDiscoveryCheck", f"failing or missing response from {url}: {why}")


def _condition(status: str, reason: str, message: str) -> Object:
    return {"type": AVAILABLE, "status": status, "reason": reason, "message": message}
