"""`hardway console`: serves the console web page on loopback until interrupted."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
from pathlib import Path

from componentbase import tasks
from componentbase.accounts import Accounts
from componentbase.http import server as http
from componentbase.listening import listen
from componentbase.portguard import Guard
from deploy.gateway import router
from hardway.console import prometheus
from hardway.console.server import Console
from hardway.console.sources import Sources
from hardway.console.subject import Follower
from hardway.webui.app import fetch_libraries
from hardway.webui.server import Relay, run
from kubeclient import transport
from kubeclient.rest import RestClient


def console(cluster: Follower, admin: Path, port: int, prometheus_file: Path | None) -> int:
    """Serve the console until SIGINT or SIGTERM. `admin` is the path of the administrator's kubeconfig.

    Raises OSError if the port is in use or the cluster does not exist.
    """
    admin.stat()
    libraries = fetch_libraries()
    logging.getLogger("kubeclient.reflector").setLevel(logging.ERROR)  # the page shows the API's outages
    with listen("127.0.0.1", port) as listening:
        if prometheus_file is not None:
            prometheus.write_configuration(prometheus_file, listening.getsockname()[1])
        return tasks.run(lambda: _serve(cluster, admin, listening, libraries))


async def _serve(cluster: Follower, admin: Path, listening: socket.socket, libraries: Path) -> None:
    port = int(listening.getsockname()[1])
    async with RestClient.from_kubeconfig(admin, user_agent="hardway-console") as client:
        sources = Sources(cluster, client)
        scrapes = prometheus.Scrapes(cluster, admin, client)
        asking, owners = router.owners(os.environ)
        guard = Guard(Accounts(asking), owners)
        page = Console(sources, guard, libraries=libraries, more_routes=scrapes.routes)

        def objects(found: int) -> Relay:
            page.objects = f"http://127.0.0.1:{found}/"
            return Relay(transport.from_kubeconfig(admin), guard, libraries, port)

        def announce(_: int) -> None:
            print(f"The console is at http://127.0.0.1:{port}/ (Ctrl-C stops it)", flush=True)

        async with asyncio.TaskGroup() as group:
            group.create_task(sources.run(), name="sources")
            group.create_task(run("127.0.0.1", 0, objects), name="objects")
            with contextlib.closing(scrapes):
                await http.serve(page.app, sock=listening, on_listening=announce)
