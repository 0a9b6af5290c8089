"""The add-on manager's process: flags, and the loop of the leader."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from componentbase import log as logs
from componentbase import tasks, version
from componentbase.clock import RealClock
from componentbase.flags import Flags
from controllers.addons.controller import AddonController
from controllers.ingress import activator
from kubeclient.events import EventRecorder
from kubeclient.manager import process
from kubeclient.rest import RestClient

AGENT = "addon-manager"


def declare_flags() -> Flags:
    """All flags; any other is refused by name."""
    flags = Flags(AGENT, "Keeps a cluster in line with a folder of manifests.", version=version.GIT_VERSION)
    process.add_flags(flags, AGENT, 0)
    flags.string("addon-path", "/etc/kubernetes/addons", "The folder of manifests; empty for none.")
    return flags


class Manager(process.Manager):
    """Keeps the cluster while it leads, and starts the proxy of Ingresses when one needs it."""

    async def lead(self, client: RestClient) -> None:
        clock, recorder = RealClock(), EventRecorder(client, activator.AGENT)
        loops = [activator.Activator(client, recorder, clock).run(), recorder.run()]
        if self._values.addon_path:
            loops.append(AddonController(client, Path(self._values.addon_path), clock).run())
        await tasks.all_of(loops)


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM. Returns 2 for unusable flags, 1 when the lease is lost."""
    values = declare_flags().parse(argv)
    logs.setup("addons", values.v, format=values.logging_format)
    try:
        process.check_flags(values)
    except process.BadFlags as error:
        print(f"{AGENT}: {error}", file=sys.stderr)
        return 2
    return tasks.run(Manager(AGENT, values).run)
