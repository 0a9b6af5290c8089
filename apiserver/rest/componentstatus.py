"""`kubectl get componentstatuses`: the health of etcd, the scheduler and the controller manager.

Only components on this host are checked. The API is deprecated since 1.19 for that reason, but still in use.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from apimachinery import errors, selectors, table
from apimachinery.kinds.common import NAME, column
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.request import negotiate, options
from apiserver.request.message import AnyResponse, Request
from apiserver.rest import render
from componentbase import wellknown

Probe = Callable[[], Awaitable[str]]
"""Returns the message of a healthy component; raises Unhealthy with the fault."""

BESIDE = {"controller-manager": wellknown.CONTROLLER_MANAGER_PORT, "scheduler": wellknown.SCHEDULER_PORT}
"""The default ports. kube-apiserver assumes the same ones."""
PROBE_SECONDS = 5.0


class Unhealthy(Exception):
    """The error for a component that does not respond or that reports a fault."""


def _condition(name: str) -> Callable[[Object], str]:
    def cell(obj: Object) -> str:
        (found,) = obj["conditions"]
        if name == "status":
            return "Healthy" if found["status"] == "True" else "Unhealthy"
        return str(found.get(name, ""))

    return cell


KIND = Kind(
    *("", "v1", "ComponentStatus", "componentstatuses", False, ""),
    short_names=("cs",),
    verbs=("get", "list"),
    columns=(NAME, *(column(name.title(), _condition(name)) for name in ("status", "message", "error"))),
)


def over_https(port: int) -> Probe:
    """Probe a component on this host.
    Its certificate is for the host's name, not for 127.0.0.1, so it is not verified.
    """
    url = f"https://127.0.0.1:{port}/healthz"

    async def probe() -> str:
        import httpx

        async with httpx.AsyncClient(verify=False, trust_env=False, timeout=PROBE_SECONDS) as client:
            try:
                response = await client.get(url)
            except httpx.HTTPError as error:
                raise Unhealthy(f'Get "{url}": {error}') from error
        if not 200 <= response.status_code < 400:
            raise Unhealthy(f"HTTP probe failed with statuscode: {response.status_code}")
        return response.text[:1024]

    return probe


class ComponentStatuses:
    """Endpoints that run named probes."""

    def __init__(self, probes: Mapping[str, Probe]) -> None:
        self._probes = probes

    def table(self) -> Mapping[str, Callable[[Request], Awaitable[AnyResponse]]]:
        return {"get": self.get, "list": self.list}

    async def get(self, request: Request) -> AnyResponse:
        media_type, include = _media_type(request)
        name = request.info.name
        if name not in self._probes:
            raise errors.not_found("", "componentstatus", name)
        return await render.object_response(KIND, await self._status(name), media_type, include)

    async def list(self, request: Request) -> AnyResponse:
        media_type, include = _media_type(request)
        chosen = options.list_options(request.info)
        labels = selectors.parse_label_selector(chosen.label_selector)
        fields = selectors.parse_field_selector(chosen.field_selector)
        names = [name for name in self._probes if fields.matches({"metadata.name": name})]
        items = await asyncio.gather(*map(self._status, names)) if labels.matches({}) else []
        if media_type.shape == negotiate.TABLE:
            return render.respond(table.table(KIND, items, include, metadata={}), media_type)
        listed = {"kind": KIND.list_kind, "apiVersion": "v1", "metadata": {}, "items": items}
        return render.respond(listed, media_type)

    async def _status(self, name: str) -> Object:
        condition: Object = {"type": "Healthy", "status": "True"}
        try:
            async with asyncio.timeout(2 * PROBE_SECONDS):
                condition["message"] = await self._probes[name]()
        except Unhealthy as error:
            condition |= {"status": "False", "message": str(error)}
        except TimeoutError:
            condition |= {"status": "Unknown", "error": "the probe did not finish in time"}
        return {"kind": KIND.kind, "apiVersion": "v1", "metadata": {"name": name}, "conditions": [condition]}


def _media_type(request: Request) -> tuple[negotiate.MediaType, table.IncludeObject]:
    media_type = negotiate.choose_media_type(request.headers.get("accept", ""), shapes=(negotiate.TABLE,))
    return media_type, render.include_object(request.info.first("includeObject"))
