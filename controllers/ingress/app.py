"""The controller's process: flags and wiring. It runs in the proxy's pod (add-on 50-ingress)."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from apimachinery import objects as o
from componentbase import daemon, filelock, tasks, version
from componentbase.clock import RealClock
from componentbase.flags import Flags, Values
from controllers.ingress import loadbalancers
from controllers.ingress.config import Settings
from controllers.ingress.controller import AGENT, IngressController
from kubeclient.events import EventRecorder
from kubeclient.resources import DEPLOYMENTS
from kubeclient.rest import RestClient

DEFAULTS = Settings("/run/ingress")


def declare_flags() -> Flags:
    flags = Flags(AGENT, "Configures HAProxy for Ingresses and Gateways.", version=version.GIT_VERSION)
    flags.string("kubeconfig", "", "How to reach the API; without it the pod's service account is used.")
    flags.string("folder", DEFAULTS.folder, "Where HAProxy reads haproxy.cfg, and has its master.sock.")
    flags.string("bind-address", DEFAULTS.address, "The address on which HAProxy listens.")
    flags.port("health-port", DEFAULTS.health_port, "The port on which HAProxy serves /ready.")
    flags.port("first-port", loadbalancers.FIRST_PORT, "The lowest port on which HAProxy takes requests.")
    return flags


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM."""
    return daemon.main(AGENT, declare_flags(), run, argv)


async def run(values: Values) -> None:
    """Several instances do no harm: each has its own proxy, and all write the same to the API."""
    with filelock.locked(Path(values.folder)):  # two for one proxy would delete each other's certificates
        await _control(values)


async def _control(values: Values) -> None:
    settings = Settings(values.folder, values.bind_address, values.health_port)
    async with RestClient.connect(values.kubeconfig, user_agent=AGENT) as client:
        deployment = await client.get(DEPLOYMENTS, loadbalancers.NAME, loadbalancers.NAMESPACE)
        owner = o.owner_reference(deployment, DEPLOYMENTS.api_version, DEPLOYMENTS.kind)
        recorder = EventRecorder(client, AGENT)
        controller = IngressController(
            client, recorder, RealClock(), settings=settings, owner=owner, first_port=values.first_port
        )
        await tasks.all_of([recorder.run(), controller.run()])
