"""Runs the bare hosts' DNS server, and serves the public image registries under their real names.

containerd therefore needs no mirror, and any tutorial's configuration works. With `--egress`, other names and
images are forwarded to the internet.
"""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
import sys
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path

from starlette.requests import Request
from starlette.responses import FileResponse, Response
from starlette.types import ASGIApp

from clusterdns import wire
from clusterdns.records import Record, Result, Status
from componentbase import log, tasks, tlsutil
from componentbase.http import server
from deploy.bare import apt, downloads, images, layout, notices, realimages, relays
from deploy.gateway import prepare, pulls, resolver, substitutes
from deploy.images.errors import ImageError
from deploy.images.substitutes import BUILT_ON_HOST
from deploy.plan.state import IMAGES, State
from deploy.plan.units import OUTSIDE_FD_VARIABLE

EVERYONE = IPv4Network("0.0.0.0/0")  # only the hosts and their pods have a route here
HOSTS_BY_NAME = {layout.API_NAME: layout.NODES, **dict.fromkeys(layout.SERVED_NAMES, (layout.REGISTRY,))}


class Names:
    """A DNS responder for the registry and API server names. Other names are forwarded to `world`."""

    def __init__(self, world: resolver.Responder | None) -> None:
        self._world = world

    async def respond(self, data: bytes, *, tcp: bool) -> bytes | None:
        """Return the response to a DNS query, or None if it should be ignored."""
        try:
            query = wire.parse(data, tcp=tcp)
        except wire.BadQuery as error:
            return error.reply
        result = Result(Status.NO_SUCH_NAME)
        name = query.name.rstrip(".").lower()
        # A host that is missing from /etc/hosts must not resolve, even if the machine's network has a host
        # with that name.
        is_local = "." not in name or name.endswith(".kubernetes.local")
        if hosts := HOSTS_BY_NAME.get(name):
            records = tuple(Record(query.name, "A", host.address) for host in hosts)
            result = Result(Status.FOUND, records if query.type == "A" else ())
        elif self._world is not None and not is_local:
            return await self._world.respond(data, tcp=tcp)
        return wire.pack(wire.respond(query, result), query.limit)


async def _build(repository: str) -> Path:
    try:
        return await asyncio.to_thread(images.build, repository, BUILT_ON_HOST)
    except (ImageError, OSError) as error:
        raise prepare.NotPrepared(str(error)) from error


async def pull(
    ours: substitutes.SubstituteRegistry, real: relays.RealRegistries, state: State, request: Request
) -> ASGIApp:
    """Serve an image of ours, or else forward the pull to the upstream registry. Raises Refusal."""
    has_real = await asyncio.to_thread(realimages.would_replace, state, request)
    try:
        return await ours.pull(request, may_substitute=not has_real)
    except pulls.Refusal as refusal:
        if refusal.status != 404:
            raise
        if await real.may_have(request):
            return await real.pull(request)
        if has_real:  # with a 404, our kubelet would conclude that the tag does not exist
            text = f"{request.url.hostname} cannot be reached, and no substitute may replace the real image"
            raise pulls.Refusal(503, text) from None
        raise


async def _respond(
    registry: substitutes.SubstituteRegistry,
    real: relays.RealRegistries,
    state: State,
    packages: apt.Repositories,
    request: Request,
) -> ASGIApp:
    if request.url.hostname != layout.APT_NAME:
        return await pull(registry, real, state, request)
    found = await asyncio.to_thread(packages.find, request.scope["path"])
    if found is None:
        raise pulls.Refusal(404, "Not Found")
    return FileResponse(found) if isinstance(found, Path) else Response(found)


async def _serve(context: ssl.SSLContext, packages: apt.Repositories) -> None:
    address = layout.REGISTRY.address
    world = resolver.Resolver(Path("/etc/resolv.conf"), "", lambda: None) if "--egress" in sys.argv else None
    real = await asyncio.to_thread(relays.RealRegistries, world)
    state = State(layout.DEFAULT_NAME, layout.STATE)
    api = relays.serving_api(os.environ.get(OUTSIDE_FD_VARIABLE, ""))
    sources = substitutes.Sources(
        loaded=Path(IMAGES),
        has=images.has,
        environment=images.environment,
        build=_build,
        online=partial(real.reaches, layout.REGISTRY_NAMES[0]),
        failed=lambda *_: None,
        any_tag=True,  # guides and exam exercises name many versions
        public_names=True,
    )
    with socket.socket(type=socket.SOCK_DGRAM) as datagrams, socket.create_server((address, 53)) as streams:
        datagrams.bind((address, 53))
        async with api, tasks.Background("builds") as background:
            registry = substitutes.SubstituteRegistry(sources, background)
            app = pulls.application(EVERYONE, partial(_respond, registry, real, state, packages))
            await tasks.until_one_returns(
                resolver.serve(Names(world), datagrams, streams),
                server.serve(app, host=address, port=443, ssl_context=context, shutdown_grace=0.5),
                tasks.forever(
                    "notices", partial(notices.report, state, Path(layout.DOWNLOADS)), notices.PERIOD
                ),
            )


def main() -> int:
    """Serve until SIGTERM, and return the exit code."""
    log.setup("registry", 0)
    context = tlsutil.server_context(layout.KEYS / "registry.pem", layout.KEYS / "registry-key.pem")
    packages = apt.Repositories(Path(layout.DOWNLOADS, downloads.PACKAGES), layout.KEYS)
    return tasks.run(lambda: _serve(context, packages))


if __name__ == "__main__":
    sys.exit(main())
