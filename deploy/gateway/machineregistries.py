"""Lets nodes pull from registries that the user runs on the machine's loopback.

An image `localhost:PORT/app` leads a runtime to its node's own loopback, so the gateway listens there, with a
socket from the node's supervisor. That needs no entry in `certs.d`, and also works if an entry names a
container that does not exist, because a runtime tries the registry's own address last.

Only the read requests of the registry API pass, and only to the same port of the machine's loopback.
"""

import asyncio
import contextlib
import logging
import re
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import httpx
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from apimachinery.api import ConfigMap
from apimachinery.userfiles import nodes
from componentbase import tasks
from componentbase.backoff import Backoff
from componentbase.http import server
from deploy.access.control import Control
from deploy.gateway import hosting, localregistry, ports
from deploy.gateway.pulls import Refusal
from deploy.system import namespaces
from deploy.topology.fields import ADVERTISED
from kubeclient.informer import Informer
from kubeclient.resources import CONFIGMAPS
from kubeclient.rest import RestClient

log = logging.getLogger(__name__)

LOOPBACK = "127.0.0.1"
PERIOD = 2.0  # seconds between checks for nodes and registries that have started or stopped
PULL = re.compile(rb"/v2/(?:(?:[a-z0-9][\w.-]*/)+(?:manifests|blobs|referrers)/\w[\w.:-]*)?")
LOCAL_NAME = re.compile(r"(?:localhost|127\.0\.0\.1):(\d{1,5})")
PASSED_ON = (*localregistry.PASSED_ON, "authorization")


class Listener(NamedTuple):
    """A port on one run of a node. A node that restarts has a new network and a new control socket."""

    control: Control
    started: int
    port: int


def advertised_ports(maps: Iterable[ConfigMap]) -> set[int]:
    """Return the ports on localhost that these ConfigMaps of KEP-1755 name. Pure."""
    found = set()
    for each in maps:
        with contextlib.suppress(nodes.Invalid):
            fields = nodes.document((each.get("data") or {}).get(hosting.KEY, "").encode()).plain()
            if isinstance(fields, dict) and (name := LOCAL_NAME.fullmatch(str(fields.get("host")))):
                found.add(int(name[1]))
    return found


async def relay(port: int, scope: Scope, receive: Receive, send: Send) -> None:
    """The ASGI app that passes a pull to the registry at this port of the machine."""
    request = Request(scope, receive)
    async with contextlib.AsyncExitStack() as stack:
        response: Response
        try:
            far = await _ask(port, request, stack)
        except Refusal as refusal:
            response = Response(refusal.body, refusal.status, media_type="application/json")
        else:
            response = StreamingResponse(
                far.aiter_raw(), far.status_code, localregistry.end_to_end(far.headers)
            )
        await response(scope, receive, send)


async def _ask(port: int, request: Request, stack: contextlib.AsyncExitStack) -> httpx.Response:
    path = request.scope["raw_path"]
    if request.method not in ("GET", "HEAD") or not PULL.fullmatch(path):
        raise Refusal(405, "a node can only pull images from the machine's registry")
    transport = httpx.AsyncHTTPTransport(verify=False)  # plain HTTP needs no certificates to be loaded
    client = httpx.AsyncClient(transport=transport, timeout=localregistry.PULL_TIMEOUT, trust_env=False)
    await stack.enter_async_context(client)
    url = httpx.URL(scheme="http", host=LOOPBACK, port=port, raw_path=path)
    asked = [(name, value) for name, value in request.headers.raw if name.decode() in PASSED_ON]
    try:
        return await stack.enter_async_context(client.stream(request.method, url, headers=asked))
    except httpx.HTTPError as error:
        log.warning("the machine's registry on port %d does not respond over plain HTTP: %r", port, error)
        raise Refusal(503, f"the machine's registry on port {port} does not respond") from error


def _wanted(sockets: Path, named: Iterable[int]) -> set[Listener]:
    """Return a listener for each running node, and each port that is open on the machine. Blocks.

    A port that is closed on the machine stays free on the nodes, where the project may run its registry.
    """
    found = set()
    if open_ports := [port for port in named if ports.has_listener("TCP", LOOPBACK, port)]:
        for path in sockets.iterdir():
            if (control := Control(path.stem, path)).is_up():
                found |= {Listener(control, path.stat().st_mtime_ns, port) for port in open_ports}
    return found


async def _listen(listener: Listener) -> None:
    sock = await asyncio.to_thread(listener.control.new_socket)
    namespaces.bound(sock, LOOPBACK, listener.port, reuse=True)
    log.info(
        "pulls from localhost:%d go to the machine", listener.port, extra={"node": listener.control.host}
    )
    await server.serve(partial(relay, listener.port), sock=sock, shutdown_grace=0)


async def keep_listening(sockets: Path, named: Callable[[], set[int]], changed: asyncio.Event) -> None:
    """Serve the `named` ports on each node whose control socket is in the folder, until cancelled."""
    running: dict[Listener, asyncio.Task[None]] = {}
    async with tasks.Background("machine registries") as background:
        while True:
            changed.clear()
            wanted = await asyncio.to_thread(_wanted, sockets, current := named())
            for each in running.keys() - wanted:
                running.pop(each).cancel()
            for each in wanted - running.keys():
                name = f"localhost:{each.port} on {each.control.host}"
                work = tasks.forever(name, partial(_listen, each), 0, backoff=Backoff(0.2, 30.0))
                running[each] = background.spawn(name, work)
            await tasks.wait_at_most(PERIOD if current else None, changed)


async def run(client: RestClient, sockets: Path, settings: Sequence[str], own_port: int) -> None:
    """Serve the topology's `machineRegistries` until cancelled. `own_port` is that of the local registry."""
    fixed, changed = {int(each) for each in settings if each != ADVERTISED}, asyncio.Event()
    maps = Informer(
        client, CONFIGMAPS, namespace=hosting.NAMESPACE, field_selector=f"metadata.name={hosting.NAME}"
    )
    maps.add_handler(lambda _: changed.set(), lambda *_: changed.set(), lambda _: changed.set())

    def named() -> set[int]:
        return fixed | (advertised_ports(maps.store.list()) - {own_port})

    async with asyncio.TaskGroup() as group:
        if ADVERTISED in settings:
            group.create_task(maps.run(), name="advertised registry")
        await tasks.forever("machine registries", partial(keep_listening, sockets, named, changed), PERIOD)
