"""The FastAPI application. The last step of its chain serves resources; every other path is a route."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import orjson
from fastapi import FastAPI
from fastapi import Request as HttpRequest
from fastapi import Response as HttpResponse
from starlette.middleware import Middleware

from apimachinery import errors, yamldoc
from apiserver.flowcontrol import dumps
from apiserver.flowcontrol.flow import FlowControl
from apiserver.request import negotiate, protobuf
from apiserver.request.message import JSON, STATE, Request, encode
from apiserver.rest import discovery, swagger
from apiserver.rest.openapi import OpenApi
from apiserver.rest.resources import OWN_GROUPS, no_page, not_allowed
from apiserver.rest.verbs import unknown_resource
from componentbase import debugflags, zpages
from componentbase.health import Health

READS = ["GET", "HEAD"]
METHODS = [*READS, "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]
CHECKS = ("/livez", "/readyz", "/healthz")
LISTED = (
    *CHECKS,
    "/metrics",
    "/metrics/slis",
    "/version",
    "/api",
    "/api/v1",
    "/apis",
    "/openapi/v2",
    "/openapi/v3",
)
NO_SNIFFING = {"x-content-type-options": "nosniff"}
BY_ACCEPT = {"vary": "Accept"}

KeyDocuments = Callable[[], tuple[Any, Any, int]]
"""Returns the issuer's OpenID configuration and key set, and the seconds for which clients may keep them."""


def build(
    chain: Sequence[Middleware],
    *,
    health: Health,
    flow: FlowControl,
    pages: zpages.Pages,
    found: discovery.Discovery,
    openapi: OpenApi,
    keys: KeyDocuments | None,
) -> FastAPI:
    """The whole application. `keys` is None if the server has no issuer of tokens."""
    app = FastAPI(
        middleware=chain,
        exception_handlers={404: _no_page, 405: _no_page},
        openapi_url=None,
        redirect_slashes=False,
        telemetry={"tracing": False, "metrics": False, "logs": False},
    )
    _add_health(app, health)
    _add_discovery(app, found)
    _add_openapi(app, openapi)
    _add_pages(app, pages)
    _add_flow_dumps(app, flow)
    _add_index(app, health, found)
    if keys is not None:
        _add_issuer(app, keys)
    return app


def _add_health(app: FastAPI, health: Health) -> None:
    async def check(http: HttpRequest) -> HttpResponse:
        status, body, media = await health.handle(http.scope["path"], http.scope["query_string"])
        return HttpResponse(body, status, NO_SNIFFING, media)

    for path in CHECKS:
        app.add_api_route(path + "{name:path}", check, methods=METHODS)
    app.add_api_route("/metrics{part:path}", check, methods=READS)

    @app.api_route("/version", methods=READS)
    @app.api_route("/version/", methods=READS)
    async def version(http: HttpRequest) -> HttpResponse:
        if not {"", "*/*", JSON} & {*_accepted(http)}:
            raise errors.not_acceptable(f"only the following media types are accepted: {JSON}")
        status, body, media = await health.handle("/version")
        return HttpResponse(body, status, media_type=media)


def _add_discovery(app: FastAPI, found: discovery.Discovery) -> None:
    @app.api_route("/api", methods=METHODS)
    @app.api_route("/apis", methods=METHODS)
    @app.api_route("/api/{version:path}", methods=METHODS)
    @app.api_route("/apis/{group:path}", methods=METHODS)
    async def documents(http: HttpRequest) -> HttpResponse:
        response = _discovered(found, http)
        if http.method != "GET" and response.status_code in (200, 304):
            raise not_allowed()
        return response


def _discovered(found: discovery.Discovery, http: HttpRequest) -> HttpResponse:
    """The document of discovery at the request's path. Raises 404 and 406."""
    request: Request = http.scope[STATE]
    accepted = request.headers.get("accept", "")
    pretty = request.wants_pretty
    root, *names = (part for part in request.info.path.split("/") if part)
    if not names and discovery.wants_aggregated(accepted):
        group, version = discovery.AGGREGATED_GROUP, discovery.AGGREGATED_VERSION
        media = f"{JSON};g={group};v={version};as=APIGroupDiscoveryList"
        return _cached(http, *found.encoded_aggregated(core=root == "api", pretty=pretty), media)
    document = found.below(root, names)
    if document is None:
        if root == "api" or names[0] in OWN_GROUPS:
            raise unknown_resource()
        return _not_found()
    media_type = negotiate.choose_media_type(accepted.replace("application/*", "*/*"), shapes=())
    if media_type.yaml:
        return HttpResponse(yamldoc.write(document), 200, BY_ACCEPT, "application/yaml")
    if media_type.protobuf:
        return HttpResponse(
            protobuf.write({"apiVersion": "v1", **document}), 200, BY_ACCEPT, protobuf.MEDIA_TYPE
        )
    return HttpResponse(encode(document, pretty=pretty), 200, BY_ACCEPT, JSON)


def _add_openapi(app: FastAPI, openapi: OpenApi) -> None:
    @app.get("/openapi/v2")
    async def openapi_v2(http: HttpRequest) -> HttpResponse:
        for media in _accepted(http):
            if media in (swagger.PROTOBUF, swagger.PROTOBUF_RESPONSE):
                return _cached(http, *await openapi.v2(protobuf=True), swagger.PROTOBUF_RESPONSE)
            if media in ("", "*/*", "application/*", JSON):
                return _cached(http, *await openapi.v2(protobuf=False))
        raise errors.not_acceptable(
            f"only the following media types are accepted: {JSON}, {swagger.PROTOBUF}"
        )

    @app.get("/openapi/v3")
    async def openapi_v3() -> HttpResponse:
        return HttpResponse(await openapi.index(), media_type=JSON)

    @app.get("/openapi/v3/{path:path}")
    async def openapi_group(http: HttpRequest) -> HttpResponse:
        # For a declared parameter, fastapi would import all of pydantic.v1.
        document = await openapi.v3(http.path_params["path"])
        if document is None:
            raise unknown_resource()
        return _cached(http, *document)


def _add_pages(app: FastAPI, pages: zpages.Pages) -> None:
    async def show(http: HttpRequest) -> HttpResponse:
        page = pages.handle(http.scope["path"], http.scope[STATE].headers.get("accept", ""))
        return HttpResponse(page.body, page.status, {**NO_SNIFFING, **page.headers}, page.media)

    for path in zpages.KINDS:
        if path not in zpages.turned_off():
            app.add_api_route(path, show, methods=METHODS)

    @app.api_route(debugflags.PATH, methods=METHODS)
    async def verbosity(http: HttpRequest) -> HttpResponse:
        status, text = debugflags.set_verbosity(http.method, await http.scope[STATE].body())
        return HttpResponse(text, status, NO_SNIFFING, "text/plain")


def _add_flow_dumps(app: FastAPI, flow: FlowControl) -> None:
    def respond(table: str) -> HttpResponse:
        return HttpResponse(table, 200, NO_SNIFFING, "text/plain")

    @app.get(f"{dumps.PATH}/dump_priority_levels")
    async def priority_levels() -> HttpResponse:
        return respond(dumps.dump_priority_levels(flow))

    @app.get(f"{dumps.PATH}/dump_queues")
    async def queues() -> HttpResponse:
        return respond(dumps.dump_queues(flow))

    @app.get(f"{dumps.PATH}/dump_requests")
    async def requests(http: HttpRequest) -> HttpResponse:
        with_details = bool(http.scope[STATE].info.first("includeRequestDetails"))
        return respond(dumps.dump_requests(flow, with_details=with_details))


def _add_index(app: FastAPI, health: Health, found: discovery.Discovery) -> None:
    @app.get("/")
    async def index() -> HttpResponse:
        versions = [item for item in (*found.group_versions(), *found.elsewhere.versions()) if item[0]]
        paths = {*LISTED, *zpages.KINDS, *health.paths()} - zpages.turned_off()
        paths |= {f"/apis/{group}/{version}" for group, version in versions}
        paths |= {f"/apis/{group}" for group, _ in versions}
        return HttpResponse(encode({"paths": sorted(paths)}, pretty=True), media_type=JSON)


def _add_issuer(app: FastAPI, keys: KeyDocuments) -> None:
    def respond(document: Any, seconds: int, media: str) -> HttpResponse:
        headers = {"cache-control": f"public, max-age={seconds}"}
        return HttpResponse(orjson.dumps(document), media_type=media, headers=headers)

    @app.get("/.well-known/openid-configuration")
    async def openid_configuration() -> HttpResponse:
        configuration, _, seconds = keys()
        return respond(configuration, seconds, JSON)

    @app.get("/openid/v1/jwks")
    async def key_set() -> HttpResponse:
        _, published, seconds = keys()
        return respond(published, seconds, "application/jwk-set+json")


def _accepted(http: HttpRequest) -> list[str]:
    """The media types in the header `Accept`, without their parameters."""
    return [part.partition(";")[0].strip() for part in http.scope[STATE].headers.get("accept", "").split(",")]


def _cached(http: HttpRequest, body: bytes, etag: str, media: str = JSON) -> HttpResponse:
    headers = {
        **BY_ACCEPT,
        "etag": f'"{etag}"',
        "cache-control": "public, immutable"
        if http.query_params.get("hash") == etag
        else "no-cache, private",
    }
    if http.headers.get("if-none-match", "").strip('"') == etag:
        return HttpResponse(status_code=304, headers=headers)
    return HttpResponse(body, media_type=media, headers=headers)


async def _no_page(http: HttpRequest, error: Exception) -> HttpResponse:
    return _not_found()


def _not_found() -> HttpResponse:
    response = no_page()
    return HttpResponse(response.body, response.status, response.headers, response.content_type)
