"""Reads and writes the `scale` subresource of any kind, built-in or custom."""

from __future__ import annotations

import asyncio

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.discovery import Surface, discover, is_not_served
from kubeclient import decoding
from kubeclient.resources import DEPLOYMENTS, GVR, REPLICASETS, REPLICATIONCONTROLLERS, STATEFULSETS
from kubeclient.rest import RestClient, retry_on_conflict

TIMEOUT = 10.0  # seconds: an extension server that hangs must not take the workers from other objects
_KNOWN = {
    (gvr.group, gvr.kind): gvr for gvr in (DEPLOYMENTS, REPLICASETS, REPLICATIONCONTROLLERS, STATEFULSETS)
}


class NoScale(Exception):
    """The kind is not served, or has no scale; the message names it."""


class ScaleTargets:
    """Finds the resource for apiVersion and kind. Discovery finds those that are not built in."""

    def __init__(self, client: RestClient) -> None:
        self._client = client
        self._surface = Surface()

    async def resource(self, api_version: str, kind: str) -> GVR:
        """Raises NoScale for a kind that is not served."""
        group = api_version.rpartition("/")[0]
        found = _KNOWN.get((group, kind)) or self._surface.by_kind(api_version, kind)
        if found is None:
            self._surface = await discover(self._client)
            found = self._surface.by_kind(api_version, kind)
        if found is None:
            raise NoScale(f'no matches for kind "{kind}" in group "{group}"')
        return found

    async def get(self, api_version: str, kind: str, namespace: str, name: str) -> tuple[GVR, Object]:
        """The resource and its Scale object. Raises NoScale, or StatusError (404 when the object is gone)."""
        try:
            return await self._get(api_version, kind, namespace, name)
        except errors.StatusError as error:
            is_built_in = (api_version.rpartition("/")[0], kind) in _KNOWN
            if is_built_in or not is_not_served(error):
                raise
        self.forget_discovery()  # the kind may have moved to another version
        return await self._get(api_version, kind, namespace, name)

    def forget_discovery(self) -> None:
        """Read discovery again at the next lookup."""
        self._surface = Surface()

    async def _get(self, api_version: str, kind: str, namespace: str, name: str) -> tuple[GVR, Object]:
        gvr = await self.resource(api_version, kind)
        try:
            return gvr, await self._read(gvr, namespace, name)
        except errors.StatusError as error:
            if error.code == 405:
                raise NoScale(f"{gvr.qualified} has no scale") from error
            raise

    async def _read(self, gvr: GVR, namespace: str, name: str) -> Object:
        try:
            async with asyncio.timeout(TIMEOUT):
                response = await self._client.get(gvr, name, namespace, subresource="scale")
        except TimeoutError:
            raise errors.timeout(f'the scale of {gvr.qualified} "{name}" did not arrive in time') from None
        scale = decoding.decode(response, "io.k8s.api.autoscaling.v1.Scale")
        if o.spec(scale).get("replicas", 0) < 0:
            raise decoding.invalid_response("spec.replicas is negative")
        # The update goes to the object that we asked for, whatever name the response has.
        return {**scale, "metadata": {**scale.get("metadata", {}), "namespace": namespace, "name": name}}

    async def set(self, gvr: GVR, scale: Object, replicas: int) -> None:
        """Write the wanted number. A conflict is retried, since the target's status changes all the time."""

        async def attempt() -> None:
            latest = await self._read(gvr, o.namespace(scale), o.name(scale))
            if o.uid(latest) != o.uid(scale):  # the number was computed for its predecessor
                raise errors.not_found(gvr.group, gvr.resource, o.name(scale))
            wanted = {**latest, "spec": {**o.spec(latest), "replicas": replicas}}
            await self._client.update(gvr, wanted, subresource="scale")

        await retry_on_conflict(attempt)
