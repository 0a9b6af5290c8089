"""`hardway console`: serves the page on loopback until interrupted."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from componentbase import tasks
from componentbase.accounts import Accounts
from componentbase.http import server as http
from componentbase.portguard import Guard
from deploy.gateway import router
from deploy.topology import Topology
from hardway.console.faults import FaultInjector
from hardway.console.server import Console
from hardway.console.sources import Sources
from hardway.console.watcher import Watcher
from hardway.webui.server import Relay, run
from kubeclient import transport
from kubeclient.rest import RestClient


def console(topology: Topology, admin: Path, watcher: Watcher, injector: FaultInjector, port: int) -> int:
    """Serve until SIGINT or SIGTERM. `admin` is the administrator's kubeconfig.

    Raises OSError if the port is taken or there is no cluster yet.
    """
    admin.stat()
    return tasks.run(lambda: _serve(topology, admin, watcher, injector, port))


async def _serve(
    topology: Topology, admin: Path, watcher: Watcher, injector: FaultInjector, port: int
) -> None:
    listening = http.listen("127.0.0.1", port)
    port = int(listening.getsockname()[1])
    async with RestClient.from_kubeconfig(admin, user_agent="hardway-console") as client:
        sources = Sources(topology, watcher, client, injector)
        asking, owners = router.owners(os.environ)
        guard = Guard(Accounts(asking), owners)
        page = Console(sources, injector, guard)

        def objects(found: int) -> Relay:
            page.objects = f"http://127.0.0.1:{found}/"
            return Relay(transport.from_kubeconfig(admin), guard, port)

        def announce(_: int) -> None:
            print(f"The console is at http://127.0.0.1:{port}/ (Ctrl-C stops it)", flush=True)

        async with asyncio.TaskGroup() as group:
            group.create_task(sources.run(), name="sources")
            group.create_task(run("127.0.0.1", 0, objects), name="objects")
            await http.serve(page.app, sock=listening, on_listening=announce)
