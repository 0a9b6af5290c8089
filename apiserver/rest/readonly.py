"""`--read-only`, for the data of another cluster: the server writes nothing, and calls nothing that it names.

The objects name webhooks, nodes, pods and extension servers. Those addresses belong to a cluster that may
still run, or to strangers on this network.
"""

from __future__ import annotations

from apimachinery import errors
from apimachinery.objects import Object
from apiserver.extensions.controller import CustomResources
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.registry.webhookresponses import Unusable
from apiserver.request.info import RequestInfo
from apiserver.request.message import AnyResponse, Request
from apiserver.rest.leaseholder import Handler
from kubeclient.transport import Target

REASON = "this server is read-only, and reaches no nodes or pods"
_REVIEWS = ("authentication.k8s.io", "authorization.k8s.io")  # `kubectl auth can-i` stores nothing


def only_reads(response: Handler) -> Handler:
    """A handler that refuses all but reads of stored objects, also to administrators."""

    async def checked(request: Request) -> AnyResponse:
        info = request.info
        if not _is_harmless(info):
            raise errors.forbidden(info.group, info.resource, info.name, REASON)
        return await response(request)

    return checked


def _is_harmless(info: RequestInfo) -> bool:
    if info.group in _REVIEWS:
        return True
    if (info.group, info.resource) == ("", "componentstatuses"):  # it probes the ports of other daemons
        return False
    return info.verb in ("get", "list", "watch") and info.subresource in ("", "status", "scale")


class DefinitionsAsStored(CustomResources):
    """Serves the CRDs that were established. One that was being deleted keeps its objects."""

    async def _update_status(self, crd: Object) -> None:
        return None

    async def _clean_up(self, crd: Object) -> bool:
        return False


class NoWebhooks(WebhookConnections):
    """A read calls a webhook if it asks for a custom resource in a version that is not stored."""

    async def post(
        self, target: Target, body: bytes, *, seconds: float, limit: int = 0, endpoint: str = ""
    ) -> bytes:
        raise Unusable("this server is read-only, and calls no webhooks: ask for the stored version")
