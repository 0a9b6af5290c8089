"""The verbs of the API, which are the same for every kind. They translate between HTTP and the registry.

    verb               method   path
    list, watch        GET      .../pods        (a watch has ?watch=true)
    get                GET      .../pods/web
    create             POST     .../pods
    update             PUT      .../pods/web
    patch, apply       PATCH    .../pods/web    (the Content-Type tells them apart)
    delete             DELETE   .../pods/web
    deletecollection   DELETE   .../pods

Each verb negotiates the format of its response, reads the request, calls the registry and renders the result.

Invariants:

- The format is negotiated first. A client that gets "406 Not Acceptable" has changed nothing.
- The chain has authorized the request's verb. An update or an apply that turns out to create its object
  needs the permission to create too, which is checked here. So is the verb for deleting a corrupt object.

Upstream: `endpoints/handlers`, with one file for each verb.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace

from apimachinery import errors, field, table
from apimachinery.api import ObjectMeta
from apimachinery.errors import StatusError
from apimachinery.managedfields.owners import name_from_agent
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.extensions.serving import CustomKind
from apiserver.registry import patching, views
from apiserver.registry.call import Call, Writer
from apiserver.registry.registry import Registry, Replacement
from apiserver.registry.virtual import VirtualResource
from apiserver.request import negotiate, options, protobuf
from apiserver.request.message import JSON, AnyResponse, Request, Stream
from apiserver.rest import bodies, compression, render, websockets
from apiserver.rest.dispatch import Watches
from apiserver.rest.frames import Framer
from apiserver.rest.watch import Watcher
from componentbase.tracing.spans import current_span

OK = 200
CREATED = 201
ACCEPTED = 202
"""A DELETE of these returns the removed object, and of all others a Status (`ReturnDeletedObject`)."""
UNSAFE_VERB = "unsafe-delete-ignore-read-errors"
UNSAFE_ANNOTATION = "apiserver.k8s.io/unsafe-delete-ignore-read-error"


class Verbs:
    """One method for each verb. `resources.py` finds the kind and chooses the method."""

    def __init__(self, registry: Registry, watches: Watches) -> None:
        self.registry = registry
        self.watches = watches

    async def get(self, request: Request, kind: Kind) -> AnyResponse:
        info = request.info
        view = views.of(info.subresource)
        media_type, include = _negotiate_response(request, view.kind or kind)
        if info.flag("export"):  # an old client would take the whole object for one that it can create again
            raise errors.bad_request("the export parameter, deprecated since v1.14, is no longer supported")
        entry = await self.registry.reader.get(kind, info.namespace, info.name, info.first("resourceVersion"))
        if media_type.shape == negotiate.PARTIAL_LIST:
            why = f"you requested {media_type.shape}, but the requested object is not a list"
            raise errors.not_acceptable(why)
        if view.kind is not None:
            shown = view.for_get(kind, entry.decoded())
            return await render.object_response(view.kind, shown, media_type, include)
        return await render.entry_response(kind, entry, media_type, include)

    async def list(self, request: Request, kind: Kind) -> AnyResponse:
        media_type, include = _negotiate_response(request, kind)
        if media_type.shape == negotiate.PARTIAL:
            why = f"you requested {media_type.shape}, but the requested object is a list"
            raise errors.not_acceptable(why)
        selection = options.list_options(request.info)
        listing = await self.registry.reader.list(kind, request.info.namespace, selection)
        return await render.listing_response(kind, listing, media_type, include, pretty=request.wants_pretty)

    async def watch(self, request: Request, kind: Kind) -> AnyResponse:
        """Start a stream of changes, as the response's body or over a WebSocket."""
        media_type, include = _negotiate_response(request, kind)
        websocket = websockets.wanted(request)
        selection = options.list_options(request.info)
        push = None if websocket else request.extensions.get("hardway.push")
        is_compressed = not websocket and compression.is_wanted_for_watch(request, selection)
        watcher = Watcher(
            kind,
            request.info.namespace,
            selection,
            Framer(kind, media_type, include),
            reader=self.registry.reader,
            cacher=self.registry.cacher,
            watches=self.watches,
            push=compression.compressing(push) if push and is_compressed else push,
            free_seat=request.free_seat,
        )
        content_type = protobuf.WATCH_MEDIA_TYPE if media_type.protobuf else JSON
        stream = Stream(await watcher.start(), content_type)
        # The upgrade comes last: after it, an error could no longer be an HTTP status.
        if websocket:
            return await websocket.watch(stream)
        return compression.compressed(stream) if is_compressed else stream

    async def create(self, request: Request, kind: Kind) -> AnyResponse:
        media_type, include = _negotiate_response(request, kind)
        call = _make_call(request, kind, "create")
        obj = await bodies.read_object(request, kind, call)
        created = await self.registry.create(call, obj)
        return await render.object_response(kind, created, media_type, include, CREATED)

    def create_virtual(self, resource: VirtualResource) -> Callable[..., Awaitable[AnyResponse]]:
        """The POST of a resource that is not stored. A subresource also gets its parent's kind."""

        async def create(request: Request, kind: Kind = resource.kind) -> AnyResponse:
            accepted = request.headers.get("accept", "")
            media_type = negotiate.choose_media_type(accepted, shapes=(negotiate.PARTIAL,))
            current_span().runs(resource.create)
            call = _make_call(request, kind, "create")
            call.body = resource.kind
            call.writer = None  # what is not stored needs no owners
            obj = await bodies.read_object(request, resource.kind, call, resource.older_versions)
            result = await self.registry.create_virtual(call, obj, resource)
            return await render.object_response(resource.kind, result, media_type, "None", CREATED)

        return create

    async def update(self, request: Request, kind: Kind) -> AnyResponse:
        """Replace the whole object. If the body has an outdated resourceVersion, the client gets a 409."""
        shown = _kind_of_body(request, kind)
        media_type, include = _negotiate_response(request, shown)
        call = _make_call(request, kind, "update")
        sent = await bodies.read_object(request, shown, call)
        replacement = Replacement(sent, lambda: _authorize_creation(request))
        obj, was_created = await self.registry.update(call, replacement)
        return await render.object_response(shown, obj, media_type, include, CREATED if was_created else OK)

    async def patch(self, request: Request, kind: Kind) -> AnyResponse:
        """Change a part of the object. If another writer is faster, the patch is applied to its result."""
        content_type = request.headers.get("content-type", "")
        if patching.is_apply(content_type):
            return await self.apply(request, kind)
        shown = _kind_of_body(request, kind)
        media_type, include = _negotiate_response(request, shown)
        call = _make_call(request, kind, "patch")
        if kind.is_custom and content_type.startswith(patching.STRATEGIC_PATCH):  # not even for its Scale
            raise errors.unsupported_media_type("strategic merge patch format is not supported")
        patch = patching.parse(await request.body(), content_type, shown, call.options.field_validation)

        async def patch_stored(stored: Object) -> Object:
            return bodies.patch_object(patch, stored, shown, call)

        obj, _ = await self.registry.update(call, patch_stored)
        return await render.object_response(shown, obj, media_type, include)

    async def apply(self, request: Request, kind: Kind) -> AnyResponse:
        """Server-side apply (KEP-555): the client states its fields, whether or not the object exists.

        It becomes their owner. To change a field of another owner is a conflict, unless it uses `force`.
        """
        shown = _kind_of_body(request, kind)
        media_type, include = _negotiate_response(request, shown)
        call = _make_call(request, kind, "apply")
        configuration = await bodies.read_applied_configuration(request, shown, call)

        async def merge_into_stored(stored: Object) -> Object:
            if not stored:
                _authorize_creation(request)
            merged = self.registry.ownership.apply(call, stored, configuration, self.registry.settings.now())
            return bodies.fit_to_schema(merged, shown, call)

        obj, was_created = await self.registry.update(call, merge_into_stored)
        return await render.object_response(shown, obj, media_type, include, CREATED if was_created else OK)

    async def delete(self, request: Request, kind: Kind) -> AnyResponse:
        """Remove the object, or begin its deletion. One that still exists is returned, with its mark."""
        media_type, include = _negotiate_response(request, kind)
        call = await self._make_deletion_call(request, kind, "delete")
        if call.options.is_unsafe:
            return render.respond(await self._delete_corrupt(request, call), media_type)
        obj, is_gone = await self.registry.delete(call, call.options)
        if is_gone and not kind.returns_deleted:
            return render.respond(_make_success_status(kind, obj), media_type)
        # Any unfinished deletion deserves a 202. For old clients, upstream gives it only with this option.
        status = ACCEPTED if call.options.cascades and not is_gone else OK
        return await render.object_response(kind, obj, media_type, include, status)

    async def _delete_corrupt(self, request: Request, call: Call) -> Object:
        """Remove an object that cannot be read (KEP-3926). Admission and finalizers cannot prevent that."""
        request.annotations[UNSAFE_ANNOTATION] = ""
        try:
            request.authorize(replace(request.info, verb=UNSAFE_VERB))
        except StatusError as error:
            why = f'not permitted to do "{UNSAFE_VERB}", reason: {error.message}'
            raise errors.forbidden(call.kind.group, call.kind.resource, call.name, why) from error
        await self.registry.storage.delete_corrupt(call)
        return _success({"name": call.name, "kind": call.kind.kind}) | {"code": OK}

    async def deletecollection(self, request: Request, kind: Kind) -> AnyResponse:
        media_type, include = _negotiate_response(request, kind)
        call = await self._make_deletion_call(request, kind, "deletecollection")
        if call.options.is_unsafe:
            why = "is not allowed with DELETECOLLECTION, try again after removing the option"
            cause = field.invalid(options.UNSAFE_DELETION, True, why)
            raise errors.invalid("meta.k8s.io", "DeleteOptions", "", [cause])
        selection = options.list_options(request.info)
        listing = await self.registry.delete_collection(call, selection, call.options)
        return await render.listing_response(kind, listing, media_type, include, pretty=request.wants_pretty)

    async def _make_deletion_call(self, request: Request, kind: Kind, verb: str) -> Call:
        """Like `_make_call`, with DeleteOptions."""
        delete_options = await bodies.read_delete_options(request)
        call = _describe_call(request, kind, verb, delete_options)
        # Some kinds leave their pods behind by default, which surprises those who did not choose it.
        if kind.strategy.delete_warning and not delete_options.propagation:
            call.warnings.append(kind.strategy.delete_warning)
        return call


def _kind_of_body(request: Request, kind: Kind) -> Kind:
    """The kind that the client sends and gets: the resource's own, or Scale."""
    return views.of(request.info.subresource).kind or kind


def _make_call(request: Request, kind: Kind, verb: str) -> Call:
    """Describe a write for the registry and for admission. Raises 400 or 422 for invalid options."""
    write_options = options.write_options(request.info, applies=verb == "apply")
    return _describe_call(request, kind, verb, write_options, write_options.field_manager)


def _describe_call(
    request: Request,
    kind: Kind,
    verb: str,
    call_options: options.WriteOptions | options.DeleteOptions,
    field_manager: str = "",
) -> Call:
    info = request.info
    # Every changed field gets an owner. A client that names none is known by its program's name.
    owner = field_manager or name_from_agent(request.headers.get("user-agent", ""))
    return Call(
        verb,
        kind,
        info.namespace,
        info.name,
        request.user,
        info.subresource,
        call_options.dry_run,
        options=call_options,
        warnings=request.warnings,
        annotations=request.annotations,
        writer=Writer(owner, info.subresource),
        body=views.of(info.subresource).kind,
    )


def _negotiate_response(request: Request, kind: Kind) -> tuple[negotiate.MediaType, table.IncludeObject]:
    """The format of the response, and how much of its object each row of a Table includes. Raises 406."""
    media_type = negotiate.choose_media_type(
        request.headers.get("accept", ""),
        kind_has_protobuf=not isinstance(kind, CustomKind),
        is_watch=request.info.verb == "watch",
    )
    return media_type, render.include_object(request.info.first("includeObject"))


def _authorize_creation(request: Request) -> None:
    """Raises 403 unless the user may also create the object that the request was allowed to change."""
    request.authorize(replace(request.info, verb="create"))


def _make_success_status(kind: Kind, deleted: Object) -> Object:
    """The Status that says which object a DELETE has removed."""
    fields: ObjectMeta = deleted["metadata"]
    # Despite its name, `kind` holds the resource here, as upstream.
    details = {"name": fields["name"], "group": kind.group, "kind": kind.resource, "uid": fields.get("uid")}
    return _success({name: value for name, value in details.items() if value})


def _success(details: Object) -> Object:
    return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details}


def unknown_resource() -> StatusError:
    """The 404 for a path that names no resource, as opposed to an object that does not exist."""
    return errors.status(404, "NotFound", "the server could not find the requested resource", details={})
