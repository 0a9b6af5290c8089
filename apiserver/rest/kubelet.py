"""Requests that a node's kubelet serves: pods/log, exec, attach, portforward, nodes/proxy.

Upgraded connections are tunnelled (request/relay.py), texts are passed on as streams.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import replace
from urllib.parse import quote, urlencode

from apimachinery import errors
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Scheme
from apiserver.auth.pending import decided
from apiserver.registry.backends import routable
from apiserver.registry.registry import Registry
from apiserver.request import dialerrors
from apiserver.request.message import AnyResponse, Request, Response, Stream
from apiserver.request.relay import HOP_HEADERS, tunnel
from apiserver.rest import logoptions, websockets
from apiserver.rest.connect import admitted
from apiserver.rest.resources import Endpoint
from apiserver.rest.reverseproxy import CONNECT_SECONDS, closing, hand_on
from componentbase import features, tlsutil
from componentbase.http.stream import DIAL_TIMEOUT

DEFAULT_PORT = 10250
MAX_ERROR_BYTES = 4096
UPGRADES = {"exec": "exec", "attach": "attach", "portforward": "portForward"}
GATED_PROTOCOLS = {
    "v5.channel.k8s.io": "TranslateStreamCloseWebsocketRequests",
    "SPDY/3.1+portforward.k8s.io": "PortForwardWebsockets",
}


async def _resolve(host: str, seconds: float) -> list[str]:
    """The addresses of a name or an address; none if the lookup fails."""
    try:
        async with asyncio.timeout(seconds):
            found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []
    return [str(entry[4][0]) for entry in found]


async def _proxyable_address(host: str) -> str:
    """The address of a node's host. Raises 400 if it has none, or one that only this machine can reach.

    A node reports its own addresses, and the proxy would go there with this server's client certificate.
    """
    addresses = [host] if routable(host) else await _resolve(host, CONNECT_SECONDS)
    if not addresses:
        raise errors.bad_request(dialerrors.no_such_host(host))
    if not all(map(routable, addresses)):
        raise errors.bad_request("address not allowed")
    return addresses[0]


class NodeProxy:
    """The endpoints that need a kubelet."""

    def __init__(
        self,
        registry: Registry,
        scheme: Scheme,
        context: ssl.SSLContext,
        address_types: Sequence[str],
        *,
        insecure_context: ssl.SSLContext,
        timeout: float,
    ) -> None:
        """`insecure_context` has our client certificate too, but accepts any certificate of a kubelet.

        `timeout` replaces the usual limits on the time to connect, unless it is 0. It never ends a stream.
        """
        self._timeout = timeout
        self._insecure_context = insecure_context
        self._registry = registry
        self._scheme = scheme
        self._context = context
        self._address_types = list(address_types)

    def table(self) -> dict[tuple[str, str, str], Mapping[str, Endpoint]]:
        stream = admitted(self._registry, self.stream)

        async def as_websocket(request: Request, kind: Kind) -> AnyResponse:
            """A WebSocket begins with a GET. The right to read must not be enough to run commands."""
            if features.enabled("AuthorizePodWebsocketUpgradeCreatePermission"):
                await decided(request.authorize, replace(request.info, verb="create"))
            _drop_gated_protocols(request)
            return await stream(request, kind)

        streams: Mapping[str, Endpoint] = {"get": as_websocket, "create": stream}
        out: dict[tuple[str, str, str], Mapping[str, Endpoint]] = {
            ("", "pods", name): streams for name in UPGRADES
        }
        out[("", "pods", "log")] = {"get": self.log}
        out[("", "nodes", "proxy")] = {"*": admitted(self._registry, self.proxy)}
        return out

    async def log(self, request: Request, kind: Kind) -> AnyResponse:
        query = logoptions.read(request.info.name, request.info.query)
        upgrade = websockets.wanted(request)
        pod = await self._pod(request, kind)
        container = _container(pod, request.info.first("container"))
        if not _is_bound(pod):  # nothing has run yet
            return Response(204, b"")
        fields = pod["metadata"]
        path = f"/containerLogs/{quote(fields['namespace'])}/{quote(fields['name'])}/{quote(container)}"
        # A client may want the log even from a kubelet whose certificate has expired.
        is_insecure = request.info.flag("insecureSkipTLSVerifyBackend")
        context = self._insecure_context if is_insecure else self._context
        response = await self._read(await self._kubelet_of_pod(pod), path, query, context)
        return await upgrade.log(response) if upgrade else response

    async def stream(self, request: Request, kind: Kind) -> AnyResponse:
        """exec, attach and portforward. They need an upgraded connection."""
        pod = await self._pod(request, kind)
        if not _is_bound(pod):
            raise errors.bad_request(f"pod {request.info.name} does not have a host assigned")
        info, fields = request.info, pod["metadata"]
        path = f"/{UPGRADES[info.subresource]}/{quote(fields['namespace'])}/{quote(fields['name'])}"
        query = [(key, value) for key, values in info.query.items() for value in values if key != "container"]
        if info.subresource != "portforward":
            path += f"/{quote(_container(pod, info.first('container')))}"
            # The kubelet has its own names for the streams (remotecommand.go).
            rename = {"stdin": "input", "stdout": "output", "stderr": "error"}
            query = [
                (rename.get(key, key), _switch(value) if key in (*rename, "tty") else value)
                for key, value in query
            ]
        return await self._tunnel(request, await self._kubelet_of_pod(pod), path, query)

    async def proxy(self, request: Request, kind: Kind) -> AnyResponse:
        """Pass a request on to a node's kubelet, or with `[https:]name:port` to another port of the node."""
        scheme, name, port = split_name(request.info.name)
        node = (await self._registry.reader.get(kind, "", name, "0")).decoded()
        base = self._kubelet_of_node(node)
        host, _, own = base.removeprefix("https://").rpartition(":")
        address = await _proxyable_address(host.strip("[]"))
        if not port or port == own:
            return await hand_on(request, base, self._context, self._timeout)
        # No certificate is checked here, so the name must get no chance to resolve to something else.
        host = f"[{address}]" if ":" in address else address
        return await hand_on(request, f"{scheme}://{host}:{port}", unverified())

    async def _pod(self, request: Request, kind: Kind) -> Object:
        return (await self._registry.reader.get(kind, request.info.namespace, request.info.name)).decoded()

    async def _kubelet_of_pod(self, pod: Object) -> str:
        nodes = self._scheme.built_in("", "nodes")
        node = (await self._registry.reader.get(nodes, "", pod["spec"]["nodeName"], "0")).decoded()
        return self._kubelet_of_node(node)

    def _kubelet_of_node(self, node: Object) -> str:
        """The URL of the kubelet, with the node's address of the most preferred type."""
        status = node.get("status") or {}
        port = ((status.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}).get(
            "Port"
        ) or DEFAULT_PORT
        addresses = [(item.get("type"), item.get("address")) for item in status.get("addresses") or []]
        hosts = [
            host for wanted in self._address_types for kind, host in addresses if kind == wanted and host
        ]
        if not hosts:
            raise errors.internal_error(f"no preferred addresses found; known addresses: {addresses}")
        host = f"[{hosts[0]}]" if ":" in hosts[0] else hosts[0]
        return f"https://{host}:{port}"

    async def _tunnel(
        self, request: Request, kubelet: str, path: str, query: list[tuple[str, str]]
    ) -> AnyResponse:
        headers = {name: value for name, value in request.headers.items() if name not in HOP_HEADERS}
        headers["connection"] = "Upgrade"
        url = f"{kubelet}{path}?{urlencode(query)}" if query else kubelet + path
        try:
            response = await tunnel(
                request, url, self._context, headers, seconds=self._timeout or DIAL_TIMEOUT
            )
        except (OSError, ValueError) as error:
            why = dialerrors.describe(kubelet, error)
            raise errors.status(500, "", f"error dialing backend: {why}") from error
        if isinstance(response, Response) and response.status >= 400 and "json" not in response.content_type:
            # kubectl reads a text with a colon as YAML, and then prints an error without a message.
            assert isinstance(response.body, bytes)
            raise _from_kubelet(response.status, response.body)
        return response

    async def _read(
        self, kubelet: str, path: str, query: list[tuple[str, str]], context: ssl.SSLContext
    ) -> Stream:
        """Pass on a text from the kubelet as a stream.
        A refusal by the kubelet is returned with its own message.
        """
        import httpx

        client = httpx.AsyncClient(
            verify=context,
            timeout=httpx.Timeout(self._timeout or CONNECT_SECONDS, read=None),
            trust_env=False,
        )
        built = client.build_request(
            "GET",
            kubelet + path,
            params=httpx.QueryParams(tuple(query)),
            headers={"accept-encoding": "identity"},
        )
        try:
            response = await client.send(built, stream=True)
        except (httpx.HTTPError, OSError) as error:
            await client.aclose()
            why = dialerrors.describe(kubelet, error)
            raise errors.status(500, "", f'Get "{built.url}": {why}') from error
        body = closing(client, response)
        if response.status_code >= 400:
            raise _from_kubelet(response.status_code, await _read_error(body))
        return Stream(body, response.headers.get("content-type", "text/plain"))


async def _read_error(body: AsyncGenerator[bytes]) -> bytes:
    """The start of an error's body. If the kubelet breaks off or hangs, its status code is still of use."""
    received = b""
    with contextlib.suppress(errors.StatusError, TimeoutError):
        async with contextlib.aclosing(body), asyncio.timeout(DIAL_TIMEOUT):
            async for chunk in body:
                received += chunk
                if len(received) >= MAX_ERROR_BYTES:
                    break
    return received


def _drop_gated_protocols(request: Request) -> None:
    """Withhold the protocols of WebSocket whose gate is off. If none is left, kubectl falls back to SPDY."""
    gated = [protocol for protocol, gate in GATED_PROTOCOLS.items() if not features.enabled(gate)]
    offered = request.headers.get("sec-websocket-protocol")
    if not gated or not offered:
        return
    remaining = [protocol for protocol in offered.split(",") if protocol.strip() not in gated]
    if not remaining:
        raise errors.bad_request(f"requested protocol(s) are not supported: [{offered}]")
    request.headers["sec-websocket-protocol"] = ",".join(remaining)


def _is_bound(pod: Object) -> bool:
    return bool((pod.get("spec") or {}).get("nodeName"))


def split_name(text: str) -> tuple[str, str, str]:
    """Scheme, name and port of `[scheme:]name[:port]`. The default scheme is http. Raises 400."""
    parts = text.split(":")
    if len(parts) == 1:
        return "http", text, ""
    if len(parts) == 2:
        return "http", parts[0], parts[1]
    if len(parts) == 3 and parts[0] in ("", "http", "https"):
        return parts[0] or "http", parts[1], parts[2]
    raise errors.bad_request(f'invalid proxy name "{text}": it is [http:|https:]name[:port]')


def _container(pod: Object, wanted: str) -> str:
    """The name of the requested container. It may be left out if the pod has one regular container.
    The annotation `default-container` is for kubectl alone. Raises 400 with Kubernetes' message.
    """
    spec = pod.get("spec") or {}
    regular, initial, ephemeral = (
        [str(item["name"]) for item in spec.get(key) or []]
        for key in ("containers", "initContainers", "ephemeralContainers")
    )
    known = initial + regular + ephemeral
    name = pod["metadata"]["name"]
    if not wanted:
        if len(regular) == 1:
            return regular[0]
        raise errors.bad_request(
            f"a container name must be specified for pod {name}, choose one of: [{' '.join(known)}]"
        )
    if wanted not in known:
        raise errors.bad_request(f"container {wanted} is not valid for pod {name}")
    return wanted


def _switch(value: str) -> str:
    return "1" if value in ("true", "1", "") else "0"


def _from_kubelet(code: int, body: bytes) -> errors.StatusError:
    detail = body[:MAX_ERROR_BYTES].decode(errors="replace").strip()
    reason = {400: "BadRequest", 401: "Unauthorized", 403: "Forbidden", 404: "NotFound"}.get(
        code, "InternalError"
    )
    return errors.status(code, reason, detail or "the kubelet refused the request", details={})


def unverified() -> ssl.SSLContext:
    """A context that verifies nothing, for web servers in the cluster whose CAs are unknown here."""
    return tlsutil.client_context(None, insecure=True)
