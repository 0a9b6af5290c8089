"""The handler of /api and /apis. It finds the kind, then the endpoint for the verb or subresource."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace

from apimachinery import errors
from apimachinery.scheme import Kind, Scheme
from apiserver.extensions.serving import GROUP as EXTENSIONS
from apiserver.extensions.serving import CustomKind
from apiserver.kinds import SCHEME
from apiserver.request.info import RequestInfo
from apiserver.request.message import TEXT, AnyResponse, Request, Response
from apiserver.rest.metrics import note_routed
from apiserver.rest.reviews import EXTRAS
from apiserver.rest.verbs import Verbs, unknown_resource
from componentbase.tracing.spans import current_span

Endpoint = Callable[[Request, Kind], Awaitable[AnyResponse]]
# (group or "*", resource or "*", subresource) -> verb -> endpoint
Subresources = Mapping[tuple[str, str, str], Mapping[str, Endpoint]]
VerbHandlers = Mapping[str, Callable[[Request], Awaitable[AnyResponse]]]  # by verb
Virtual = Mapping[tuple[str, str, str], VerbHandlers]

DEPRECATED = {
    ("", "v1", "componentstatuses"): "v1 ComponentStatus is deprecated in v1.19+",
    ("", "v1", "endpoints"): "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
    **{
        (kind.group, kind.version, kind.resource): (
            f"{kind.api_version} {kind.kind} is deprecated in v1.37+, unavailable in v1.40+; "
            f"use {kind.stored_version} {kind.kind}"
        )
        for kind in SCHEME
        if kind.api_version == "admissionregistration.k8s.io/v1beta1"
    },
}
"""The warnings for clients of deprecated resources."""


# The groups that are not from a CustomResourceDefinition. They serve every path below them.
OWN_GROUPS = frozenset({kind.group for kind in SCHEME} | {extra.group for extra in EXTRAS})
_NAMESPACED_EXTRAS = frozenset(extra.resource for extra in EXTRAS if extra.namespaced)


def no_page() -> Response:
    """The response for a path outside every known API. Unknown custom resources have it too."""
    return Response(404, b"404 page not found\n", TEXT, {"x-content-type-options": "nosniff"})


def not_allowed() -> errors.StatusError:
    why = "the server does not allow this method on the requested resource"
    return errors.status(405, "MethodNotAllowed", why, details={})


class Resources:
    """The handler. `virtual` resources are computed, never stored (access
    reviews); each has its own verbs.
    """

    def __init__(
        self,
        scheme: Scheme,
        verbs: Verbs,
        subresources: Subresources,
        virtual: Virtual,
        settle: Callable[[], Awaitable[None]],
    ) -> None:
        """`settle` waits until the scheme has every kind that is defined so far."""
        self._scheme = scheme
        self._settle = settle
        self._subresources = subresources
        self._virtual = virtual
        self._verbs: Mapping[str, Endpoint] = {
            "get": verbs.get,
            "list": verbs.list,
            "watch": verbs.watch,
            "create": verbs.create,
            "update": verbs.update,
            "patch": verbs.patch,
            "delete": verbs.delete,
            "deletecollection": verbs.deletecollection,
        }

    async def __call__(self, request: Request) -> AnyResponse:
        info = request.info
        if request.method == "HEAD" and info.subresource != "proxy":
            info = request.info = replace(info, verb="head")
        requested = (info.group, info.version, info.resource)
        deprecated = requested in DEPRECATED
        if deprecated:
            request.warnings.append(DEPRECATED[requested])
        virtual = self._virtual.get(requested)
        if virtual is not None and not info.subresource:
            # The URL's namespace has decided about authorization. A Role must grant no cluster-wide review.
            if bool(info.namespace) != (info.resource in _NAMESPACED_EXTRAS):
                raise unknown_resource()
            if info.name and "get" not in virtual:  # what is not stored has no URL of its own
                raise unknown_resource()
            if info.verb not in virtual:
                raise errors.method_not_supported(info.group, info.resource, info.verb)
            note_routed(request, deprecated=deprecated)
            current_span().runs(virtual[info.verb])
            return await virtual[info.verb](request)
        kind = self._scheme.resource(*requested) or await self._find_new(info)
        if kind is None or not _scope_fits(kind, info):
            if info.group not in OWN_GROUPS:
                return no_page()
            raise unknown_resource()
        if isinstance(kind, CustomKind) and kind.deprecation:
            request.warnings.append(kind.deprecation)
            deprecated = True
        if info.subresource:
            return await self._subresource(request, kind, deprecated=deprecated)
        endpoint = self._verbs.get(info.verb)
        lacks_namespace = kind.namespaced and not info.namespace
        if lacks_namespace and info.name and info.verb in ("get", "update", "patch", "delete"):
            raise unknown_resource()
        if endpoint is None or info.verb not in kind.verbs or not _addressed(kind, info):
            raise not_allowed()
        note_routed(request, deprecated=deprecated)
        current_span().runs(endpoint)
        response = await endpoint(request, kind)
        if kind.group == EXTENSIONS and info.verb in ("update", "patch"):
            with contextlib.suppress(errors.StatusError):  # the write has succeeded
                await self._settle()  # or the old schema would prune the client's next object
        return response

    async def _find_new(self, info: RequestInfo) -> Kind | None:
        """The kind, if its CRD was stored a moment ago."""
        if "." not in info.group:
            return None
        await self._settle()
        return self._scheme.resource(info.group, info.version, info.resource)

    async def _subresource(self, request: Request, kind: Kind, *, deprecated: bool) -> AnyResponse:
        info = request.info
        if info.subresource not in kind.subresources or not info.name:
            raise unknown_resource()
        for key in ((kind.group, kind.resource, info.subresource), ("*", "*", info.subresource)):
            verbs = self._subresources.get(key)
            if verbs is None:
                continue
            endpoint = verbs.get(info.verb) or verbs.get("*")
            if endpoint is None:
                raise errors.method_not_supported(
                    kind.group, f"{kind.resource}/{info.subresource}", info.verb
                )
            note_routed(request, deprecated=deprecated)
            current_span().runs(endpoint)
            return await endpoint(request, kind)
        raise errors.status(
            501,
            "NotImplemented",
            f"{kind.resource}/{info.subresource} is not supported by this server",
            details={},
        )


def _scope_fits(kind: Kind, info: RequestInfo) -> bool:
    if kind.is_custom and kind.namespaced and not info.namespace:
        return info.verb in ("list", "watch")
    # In any group, the URL `.../namespaces/NAME` is read as having the namespace NAME.
    if kind.namespaced or kind.resource == "namespaces":
        return True
    return not info.namespace


def _addressed(kind: Kind, info: RequestInfo) -> bool:
    """True if the path has the name and the namespace that the verb needs."""
    if info.verb in ("get", "update", "patch", "delete"):
        return bool(info.name) and (bool(info.namespace) or not kind.namespaced)
    if info.verb in ("create", "deletecollection"):
        named = info.verb == "create" and bool(info.name)
        return not named and (bool(info.namespace) or not kind.namespaced)
    return True
