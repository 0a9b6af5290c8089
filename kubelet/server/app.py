"""The kubelet's servers: HTTPS on port 10250 with authentication and authorization, and health on loopback.

The first segment of the path selects the handler. Every request on port 10250 is checked first.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

import orjson

from apimachinery import errors
from apimachinery.objects import parse_time
from apimachinery.podresources import containers_of
from componentbase import ciphers, debugflags, metrics, tlsutil
from componentbase.health import Health
from componentbase.http.server import serve
from componentbase.tasks import until_one_returns
from componentbase.zpages import FLAGZ, STATUSZ, Pages, WithPages
from kubelet.agent import Kubelet
from kubelet.base.supervisor import supervise
from kubelet.config import configz
from kubelet.config.certificates import CertificateStore, renew, serving
from kubelet.config.file import KubeletConfig
from kubelet.config.settings import Settings
from kubelet.cri.interface import RuntimeFailure
from kubelet.pods.observed import CREATED, EXITED, ContainerView
from kubelet.runtime.logs import LogError, LogOptions, read_log
from kubelet.server import nodelogs
from kubelet.server.auth import Guard
from kubelet.server.cadvisor import cadvisor_metrics
from kubelet.server.gauges import kubelet_metrics
from kubelet.server.nocertificate import refuse_handshakes
from kubelet.server.refusal import Refused
from kubelet.server.stats import resource_metrics, summary
from kubelet.server.upgrade import Streams
from pki.selfsigned import ensure_pair

log = logging.getLogger(__name__)

DEBUGGING = (
    "run",
    "exec",
    "attach",
    "portForward",
    "containerLogs",
    "logs",
    "debug",
    "runningpods",
    "configz",
)
"""The paths that `enableDebuggingHandlers` enables."""

# The method decides which verb is authorized. So a route that acts must not take any method.
METHODS = {
    **dict.fromkeys(("run", "checkpoint"), ("POST",)),
    **dict.fromkeys(("exec", "attach", "portForward"), ("GET", "POST")),
    **dict.fromkeys(("containerLogs", "logs", "pods", "runningpods"), ("GET",)),
}
READ_ONLY = ("healthz", "pods", "stats", "metrics")
"""The paths that `readOnlyPort` serves to anyone."""

STREAMS = ("exec", "attach", "portForward")
"""The paths whose failures are a `Status`. kubectl takes a text with a colon for YAML, and shows nothing."""

PATHS = ("/configz", "/healthz", "/logs", "/metrics", "/pods", "/stats", FLAGZ, STATUSZ)
"""The read-only paths that `/statusz` names."""

Send = Callable[[dict[str, Any]], Awaitable[None]]
Receive = Callable[[], Awaitable[dict[str, Any]]]


@dataclass(frozen=True, slots=True)
class Request:
    """A parsed request."""

    scope: dict[str, Any]
    method: str
    segments: list[str]
    query: dict[str, list[str]]
    headers: dict[str, str]

    def one(self, name: str, default: str = "") -> str:
        return self.query.get(name, [default])[0]

    def flag(self, *names: str) -> bool:
        return any(self.one(name) in ("1", "true") for name in names)


def parse_request(scope: dict[str, Any]) -> Request:
    """Parse an ASGI scope. Header names are in lower case, and a repeated header becomes one list.

    client-go sends a line for each stream protocol that it offers.
    """
    lines: dict[str, list[bytes]] = {}
    for name, value in scope["headers"]:
        lines.setdefault(name.decode("latin-1"), []).append(value)
    headers = {name: b", ".join(values).decode("latin-1") for name, values in lines.items()}
    query = parse_qs(scope["query_string"].decode("latin-1"), keep_blank_values=True)
    return Request(scope, scope["method"], scope["path"].strip("/").split("/"), query, headers)


class Server:
    """The ASGI application on port 10250."""

    def __init__(self, kubelet: Kubelet) -> None:
        self._kubelet = kubelet
        settings = kubelet.settings
        self._guard = Guard(
            kubelet.client,
            settings.config,
            settings.node_name,
            kubelet.clock,
            standalone=kubelet.is_standalone,
        )
        self.health = Health()
        self.health.add("syncloop", lambda: _check_relist(kubelet))
        self._streams = Streams(kubelet.runtime)
        pages = Pages("kubelet", settings.flags, PATHS)
        self._pages: Callable[[Any, Any, Any], Awaitable[None]] = WithPages(self._unknown, pages)

    async def __call__(self, scope: dict[str, Any], receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        request = parse_request(scope)
        try:
            token = request.headers.get("authorization", "")
            bearer = token[7:].strip() if token.lower().startswith("bearer ") else ""
            peer = (scope["extensions"].get("tls") or {}).get("peer_cert_der")
            await self._guard.check(request.method, scope["path"], bearer, peer)
            await self._route(request, receive, send)
        except Refused as refused:
            await respond(send, refused.status, str(refused))
        except LogError as error:
            await respond(send, 500, str(error))
        except RuntimeFailure as error:
            text = f"container runtime: {error}"
            if request.segments[0] in STREAMS:
                await respond_json(send, errors.status(500, "InternalError", text).status, 500)
            else:
                await respond(send, 500, text)

    async def serve_read_only(self, scope: dict[str, Any], receive: Receive, send: Send) -> None:
        """The application on `readOnlyPort`: plain HTTP, without authentication."""
        if scope["type"] != "http":
            return
        request = parse_request(scope)
        if request.segments[0] in DEBUGGING:
            await respond(send, 405, "Debug endpoints are disabled.\n")
        elif request.segments[0] not in READ_ONLY:
            await self._unknown(scope, receive, send)
        else:
            try:
                await self._route(request, receive, send)
            except RuntimeFailure as error:
                await respond(send, 500, f"container runtime: {error}")

    async def _route(self, request: Request, receive: Receive, send: Send) -> None:
        first, config = request.segments[0], self._kubelet.settings.config
        if first in DEBUGGING and not config.debugging_handlers:
            await respond(send, 405, "Debug endpoints are disabled.\n")
        elif first in METHODS and request.scope["method"] not in METHODS[first]:
            await respond(send, 405, "405: Method Not Allowed", allow=METHODS[first])
        elif first == "healthz":
            await respond(
                send, *await self.health.handle(request.scope["path"], request.scope["query_string"])
            )
        elif first == "logs" and config.system_log_handler:
            await self._node_logs(request, receive, send)
        elif request.segments == ["debug", "flags", "v"] and config.debug_flags_handler:
            await debugflags.serve(request.scope, receive, send)
        elif first == "pods":
            items = [self._with_status(uid) for uid in sorted(self._kubelet.workers.known_uids())]
            await respond_json(send, {"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items})
        elif request.segments == ["configz"]:
            in_effect = configz.document(config, self._kubelet.cgroup_driver.name)
            await respond_json(send, {"kubeletconfig": in_effect})
        elif first == "checkpoint":
            await respond(send, 501, "checkpoints of containers (ContainerCheckpoint) are not supported\n")
        elif first == "runningpods":
            await respond_json(send, running_pods(self._kubelet))
        elif (
            first == "metrics" and (found := await self._metrics("/".join(request.segments[1:]))) is not None
        ):
            await respond(send, 200, found, metrics.CONTENT_TYPE)
        elif request.segments == ["stats", "summary"]:
            await respond_json(
                send, await summary(self._kubelet, whole=not request.flag("only_cpu_and_memory"))
            )
        elif first == "containerLogs" and len(request.segments) == 4:
            await self._logs(request, receive, send)
        elif first in ("exec", "attach", "run", "portForward"):
            await self._stream(request, send)
        else:
            await self._pages(request.scope, receive, send)

    async def _metrics(self, name: str) -> str | bytes | None:
        """The metrics at `/metrics/<name>`; None if there are no such."""
        if name == "probes":
            return metrics.render(self._kubelet.probes.metrics.registry)
        if name == "slis":
            _, body, _ = await self.health.handle("/metrics/slis")
            return body
        source = {"resource": resource_metrics, "cadvisor": cadvisor_metrics}.get(name)
        if source is not None:
            return await source(self._kubelet)
        return None if name else await kubelet_metrics(self._kubelet)

    async def _unknown(self, _scope: Any, _receive: Any, send: Any) -> None:
        await respond(send, 404, "404 page not found")

    async def _node_logs(self, request: Request, receive: Receive, send: Send) -> None:
        """Serve the node's logs. Queries by service need `enableSystemLogQuery`."""
        path = "/".join(request.segments[1:])
        try:
            query = None
            if self._kubelet.settings.config.system_log_query:
                query = nodelogs.parse_query(request.query)
            if query is not None and path:
                raise Refused(406, "path not allowed in query mode")
            if query is not None and query.services:
                await send_stream(send, receive, nodelogs.service_logs(query))
                return
            found = await asyncio.to_thread(nodelogs.at, query.file if query is not None else path)
        except Refused as error:
            await respond(send, error.status, f"{error}\n")
        except OSError:
            await respond(send, 404, "404 page not found\n")
        else:
            if found.file < 0:
                await respond(send, 200, found.listing, "text/html; charset=utf-8")
            else:
                await send_stream(send, receive, nodelogs.content(found.file))

    def _with_status(self, uid: str) -> dict[str, Any]:
        pod = self._kubelet.workers.find_pod(uid)
        assert pod is not None
        return {**pod, "status": self._kubelet.statuses.latest_status(pod)}

    def _find_pod(self, namespace: str, name: str, uid: str = "") -> str:
        for known in self._kubelet.workers.uids_with_name(f"{namespace}/{name}"):
            if uid in ("", known):
                return known
        raise Refused(404, f'pod "{name}" not found')

    def _find_container(self, request: Request) -> ContainerView:
        """The container that the path names: namespace, pod, optional uid, container. Raises `Refused`."""
        parts = request.segments[1:]
        if len(parts) not in (3, 4):
            raise Refused(404, "404 page not found")
        uid = self._find_pod(parts[0], parts[1], parts[2] if len(parts) == 4 else "")
        view = self._kubelet.cache.view(uid).latest(parts[-1])
        if view is None:
            pod = self._kubelet.workers.find_pod(uid) or {"spec": {}}
            spec = pod["spec"]
            names = {container["name"] for container in containers_of(spec)}
            if parts[-1] not in names:
                raise Refused(404, f"container {parts[-1]} not found in pod {parts[1]}_{parts[0]}")
            where = f'container "{parts[-1]}" in pod "{parts[1]}"'
            raise Refused(400, f"{where} is waiting to start: {self._why(uid, parts[-1])}")
        return view

    def _waiting(self, uid: str, container: str) -> Mapping[str, str]:
        """The waiting state of a container in its pod's status; empty if it does not wait."""
        pod = self._kubelet.workers.find_pod(uid)
        status: Mapping[str, Any] = self._kubelet.statuses.latest_status(pod) if pod is not None else {}
        kinds = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
        every = [held for kind in kinds for held in status.get(kind) or []]
        return next((held["state"].get("waiting") for held in every if held["name"] == container), None) or {}

    def _why(self, uid: str, container: str) -> str:
        """The reason why a container has not started, in the words of Kubernetes' log errors."""
        reason = self._waiting(uid, container).get("reason", "ContainerCreating")
        if reason in ("ErrImagePull", "ImagePullBackOff"):
            return "trying and failing to pull image"
        return str(reason)

    async def _logs(self, request: Request, receive: Receive, send: Send) -> None:
        view = self._find_container(request)
        _, namespace, name, container = request.segments
        uid = self._find_pod(namespace, name)
        if request.flag("previous"):
            # While a container waits for its restart, its last run is the previous one.
            waits = view.state == EXITED and self._waiting(uid, container)
            previous = view if waits else self._kubelet.cache.view(uid).previous(container)
            if previous is None:
                raise Refused(400, f'previous terminated container "{container}" in pod "{name}" not found')
            view = previous
        elif view.state == CREATED:
            raise Refused(
                400, f'container "{container}" in pod "{name}" is waiting to start: ContainerCreating'
            )
        options = log_options(request, self._kubelet.clock.now())

        def running() -> bool:
            now = self._kubelet.cache.view(uid)
            return any(c.id == view.id and c.alive for c in now.containers)

        await send_stream(send, receive, read_log(Path(view.log_path), options, running))

    async def _stream(self, request: Request, send: Send) -> None:
        first = request.segments[0]
        if first == "portForward":
            parts = request.segments[1:]
            if len(parts) not in (2, 3):
                raise Refused(404, "404 page not found")
            uid = self._find_pod(parts[0], parts[1], parts[2] if len(parts) == 3 else "")
            sandbox = self._kubelet.cache.view(uid).sandbox
            if sandbox is None:
                raise Refused(400, f"pod {parts[1]} is not running")
            await self._streams.port_forward(request.scope, request.headers, sandbox.id, request.query)
            return
        view = self._find_container(request)
        if not view.alive:
            raise Refused(400, f"container {view.name} is not running")
        if first == "run":
            command = request.query.get("command") or request.one("cmd").split()
            result = await self._kubelet.runtime.exec_sync(view.id, command, 60.0)
            await respond(send, 200 if result.exit_code == 0 else 500, result.stdout + result.stderr)
        elif first == "exec":
            await self._streams.execute(request.scope, request.headers, view.id, request.query)
        else:
            tty = self._is_tty(request)
            await self._streams.attach(request.scope, request.headers, view.id, request.query, tty)

    def _is_tty(self, request: Request) -> bool:
        """True if the container has a terminal. Attach must use the same setting."""
        uid = self._find_pod(request.segments[1], request.segments[2])
        spec = (self._kubelet.workers.find_pod(uid) or {"spec": {}})["spec"]
        return any(c["name"] == request.segments[-1] and c.get("tty") for c in containers_of(spec))


def running_pods(kubelet: Kubelet) -> dict[str, Any]:
    """The pods that run, as the runtime knows them."""
    views = (kubelet.cache.view(uid) for uid in sorted(kubelet.cache.uids()))
    items = [
        {
            "metadata": {"name": view.name, "namespace": view.namespace, "uid": view.uid},
            "spec": {"containers": [{"name": c.name, "image": c.image} for c in view.containers if c.alive]},
            "status": {},
        }
        for view in views
        if view.alive
    ]
    return {"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items}


def log_options(request: Request, now: float) -> LogOptions:
    """Parse PodLogOptions from a query. Raises `Refused`."""
    try:
        since = None
        if request.one("sinceSeconds"):
            since = now - int(request.one("sinceSeconds"))
        elif request.one("sinceTime"):
            since = parse_time(request.one("sinceTime"))
        tail = request.one("tailLines")
        limit = request.one("limitBytes")
        stream = request.one("stream", "All")
        return LogOptions(
            follow=request.flag("follow"),
            tail=int(tail) if tail and tail != "all" else None,
            since=since,
            timestamps=request.flag("timestamps"),
            limit=int(limit) if limit else None,
            streams=("stdout", "stderr") if stream in ("", "All") else (stream.lower(),),
        )
    except ValueError as error:
        raise Refused(400, f"invalid log options: {error}") from error


async def respond(
    send: Send,
    status: int,
    body: str | bytes,
    kind: str = "text/plain; charset=utf-8",
    allow: tuple[str, ...] = (),
) -> None:
    """Send a complete response. `allow` names the methods of a route that has refused another."""
    data = body.encode() if isinstance(body, str) else body
    headers = [(b"content-type", kind.encode()), (b"content-length", str(len(data)).encode())]
    if allow:
        headers.append((b"allow", ", ".join(allow).encode()))
    await send({"type": "http.response.start", "status": status, "headers": headers})
    await send({"type": "http.response.body", "body": data})


async def respond_json(send: Send, value: object, status: int = 200) -> None:
    await respond(send, status, orjson.dumps(value), "application/json")


async def send_stream(send: Send, receive: Receive, pieces: Any) -> None:
    """Send a response in chunks, until its end or until the client disconnects."""
    # Read the first chunk before the headers are sent, so that an error can still set the status.
    first = await anext(pieces, None)
    headers = [(b"content-type", b"text/plain; charset=utf-8")]
    await send({"type": "http.response.start", "status": 200, "headers": headers})

    async def gone() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    async def copy() -> None:
        if first is not None:
            await send({"type": "http.response.body", "body": first, "more_body": True})
            async for piece in pieces:
                await send({"type": "http.response.body", "body": piece, "more_body": True})

    await until_one_returns(copy(), gone())
    await send({"type": "http.response.body", "body": b""})


def _check_relist(kubelet: Kubelet) -> None:
    if not kubelet.cache.healthy:
        raise RuntimeError("PLEG is not healthy")


async def run_servers(kubelet: Kubelet) -> None:
    """Serve until cancelled. Raises OSError if an address is in use or a certificate is invalid."""
    config = kubelet.settings.config
    async with asyncio.TaskGroup() as group:
        app = Server(kubelet)
        if config.healthz_port:
            group.create_task(serve(app.health, host=config.healthz_bind_address, port=config.healthz_port))
        if config.read_only_port:
            log.info(
                "Starting to listen read-only",
                extra={"address": config.address, "port": config.read_only_port},
            )
            group.create_task(serve(app.serve_read_only, host=config.address, port=config.read_only_port))
        if not config.enable_server:
            log.info("enableServer is false: the kubelet's server is not started")
        elif config.server_tls_bootstrap:
            query = supervise("server", lambda: _serve_with_requested(kubelet, app), kubelet.clock)
            group.create_task(query, name="serving-certificate")
        else:
            context = await asyncio.to_thread(
                lambda: serving_context(config, *serving_pair(kubelet.settings))
            )
            group.create_task(serve(app, host=config.address, port=config.port, ssl_context=context))


def serving_pair(settings: Settings) -> tuple[str, str]:
    """The configured certificate and key, or else a self-signed pair in `--cert-dir`. Blocking."""
    if settings.config.tls_cert_file:
        return settings.config.tls_cert_file, settings.config.tls_private_key_file
    return ensure_pair(settings.certificates / "kubelet", settings.node_name, settings.node_ips)


def serving_context(config: KubeletConfig, cert: str, key: str) -> ssl.SSLContext:
    """New connections use a replaced certificate or client CA within seconds."""
    files = filter(None, (cert, key, config.client_ca_file))
    return tlsutil.ReloadingContext(lambda: _context(config, cert, key), *files)


def _context(config: KubeletConfig, cert: str, key: str) -> ssl.SSLContext:
    context = tlsutil.server_context(cert, key, config.client_ca_file or None)
    return ciphers.restrict(context, config.tls_min_version, config.tls_cipher_suites)


async def _serve_with_requested(kubelet: Kubelet, app: Server) -> None:
    """Serve with a certificate that the cluster signs (serverTLSBootstrap).

    Every handshake fails until the first certificate is issued. New connections use renewed certificates.
    """
    settings, config = kubelet.settings, kubelet.settings.config
    store = CertificateStore(settings.certificates, serving(settings.node_name, settings.node_ips))
    if store.certificate(kubelet.clock.now()) is None:
        await until_one_returns(
            renew(kubelet.client, store, settings.node_name, kubelet.clock),
            refuse_handshakes(config.address, config.port),
        )
    current = str(store.current)
    context = serving_context(config, current, current)
    async with asyncio.TaskGroup() as group:
        group.create_task(serve(app, host=config.address, port=config.port, ssl_context=context))
        while True:
            await renew(kubelet.client, store, settings.node_name, kubelet.clock)
