"""The process of the simulated controllers. A test API starts it at level `nodes`."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from componentbase import daemon, version
from componentbase.flags import Flags, Values
from controllers.options import Options
from controllers.runtime import Context, Runnable
from controllers.simulated.loadbalancers import SimulatedLoadBalancers
from controllers.simulated.volumes import SimulatedProvisioner
from kubeclient.manager.loops import run_controllers
from kubeclient.rest import RestClient

AGENT = "simulated-controllers"


def declare_flags() -> Flags:
    flags = Flags(AGENT, "Simulates volumes and load balancers.", version=version.GIT_VERSION)
    flags.string("kubeconfig", "", "How to reach the API.")
    flags.boolean("load-balancers", True, "Give addresses to Services of type LoadBalancer.")
    return flags


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM."""
    return daemon.main(AGENT, declare_flags(), run, argv)


async def run(values: Values) -> None:
    builders: list[Callable[[Context], Runnable]] = [SimulatedProvisioner]
    if values.load_balancers:
        builders.append(SimulatedLoadBalancers)
    async with RestClient.connect(values.kubeconfig, user_agent=AGENT) as client:
        await run_controllers(client, Options(), builders)
