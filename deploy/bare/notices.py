"""Records the event of each pod that runs a substitute, if the user has supplied the hosts' kubelet.

Our kubelet records that event itself, so by default the `registry` host never contacts the cluster's API.
"""

from __future__ import annotations

import asyncio
import json
import tempfile
from dataclasses import replace
from pathlib import Path

from componentbase import tasks
from deploy.bare import downloads, installed
from deploy.gateway import preloaded
from deploy.images import digests
from deploy.plan.state import State
from deploy.topology import API_PORT
from kubeclient.events import EventRecorder
from kubeclient.rest import RestClient
from pki import exported
from pki.kubeconfig import Kubeconfig

PERIOD = 5.0


def _settings(state: State, programs: Path) -> tuple[Kubeconfig, dict[str, str]] | None:
    """Return the API's credentials and the substitutes' versions, or None if there is nothing to report."""
    chosen = json.loads((programs / downloads.CHOSEN).read_bytes())
    if not any(Path(place).name.startswith("kubelet") for place in chosen):
        return None
    if (admin := installed.admin(state)) is None:
        return None
    server = f"https://{installed.topology(state).by_role('controller')[0].address}:{API_PORT}"
    return replace(admin, server=server, server_name=installed.SERVER_NAME), digests.versions_of(state)


def _connect(admin: Kubeconfig) -> RestClient:
    with tempfile.TemporaryDirectory() as folder:
        exported.write(file := Path(folder, "kubeconfig"), exported.merged({}, "bare", admin))
        return RestClient.from_kubeconfig(file, user_agent="hardway-registry")


async def report(state: State, programs: Path) -> None:
    """Record events until the user builds another cluster, or a new substitute appears. Raises OSError."""
    if (settings := await asyncio.to_thread(_settings, state, programs)) is None:
        return

    async def until_changed() -> None:
        while True:
            await asyncio.sleep(PERIOD)
            if await asyncio.to_thread(_settings, state, programs) != settings:
                return

    admin, versions = settings
    async with await asyncio.to_thread(_connect, admin) as client:
        recorder = EventRecorder(client, "registry")
        await tasks.until_one_returns(
            recorder.run(), preloaded.report(client, recorder, versions), until_changed()
        )
