"""cloud-controller-manager: its flags and its loops."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence

from cloudcontroller.lab.cloud import load_cloud
from cloudcontroller.nodes.controllers import NodeController, NodeLifecycleController
from cloudcontroller.routes.controller import RouteController
from cloudcontroller.runtime import Options
from cloudcontroller.services.controller import ServiceController
from componentbase import dualstack, tasks, wellknown
from componentbase import log as logs
from componentbase.flags import Flags, Values
from kubeclient.manager import process
from kubeclient.manager.loops import run_controllers
from kubeclient.manager.process import BadFlags
from kubeclient.manager.selection import Entry, select, usable
from kubeclient.rest import RestClient

AGENT = "cloud-controller-manager"


def _routes(options: Options) -> str:
    return "" if options.allocate_node_cidrs and options.configure_cloud_routes else "--allocate-node-cidrs"


def _pool(options: Options) -> str:
    return "" if options.cloud.pool else "addresses in --cloud-config"


CONTROLLERS: Sequence[Entry[Options]] = (
    Entry(NodeController, "cloud-node", NodeController),
    Entry(NodeLifecycleController, "cloud-node-lifecycle", NodeLifecycleController),
    Entry(ServiceController, "service", ServiceController, _pool),
    Entry(RouteController, "route", RouteController, _routes),
)


def declare_flags() -> Flags:
    """All flags of this manager; any other is refused by name."""
    flags = Flags(AGENT, "Runs the loops between a cluster and its cloud.")
    process.add_flags(flags, AGENT, wellknown.CLOUD_CONTROLLER_PORT)
    flags.strings(
        "controllers", ["*"], "Controllers to run: '*' (the default ones), 'foo' (also), '-foo' (not)."
    )
    flags.string("cloud-provider", "", "The cloud (lab).")
    flags.string("cloud-config", "", "The cloud's configuration file.")
    flags.ignore("a lab cloud has only one cluster", "cluster-name=kubernetes")
    flags.string("cluster-cidr", "", "CIDR of all pods.")
    flags.boolean(
        "allocate-node-cidrs",
        Options.allocate_node_cidrs,
        "The controller-manager gives each node a pod CIDR.",
    )
    flags.boolean(
        "configure-cloud-routes", Options.configure_cloud_routes, "Create routes to the nodes' pod CIDRs."
    )
    flags.duration(
        "route-reconciliation-period",
        Options.route_reconciliation_period,
        "Time between checks of the routes.",
    )
    flags.duration("node-monitor-period", Options.node_monitor_period, "Time between checks of silent nodes.")
    flags.duration(
        "node-status-update-frequency",
        Options.node_status_update_frequency,
        "Time between checks of all nodes' addresses.",
    )
    flags.integer(
        "concurrent-service-syncs",
        Options.concurrent_service_syncs,
        "Number of Services to process at the same time.",
    )
    flags.integer(
        "concurrent-node-lifecycle-syncs",
        Options.concurrent_node_lifecycle_syncs,
        "Number of silent nodes to check at the same time.",
    )
    return flags


def to_options(values: Values) -> Options:
    """The options for the loops. Raises ValueError, or OSError for a file that cannot be read."""
    process.check_flags(values)
    if not values.cloud_provider:
        raise BadFlags("--cloud-provider is required")
    if values.concurrent_service_syncs < 1:
        raise BadFlags("--concurrent-service-syncs must be at least 1")
    if values.concurrent_node_lifecycle_syncs < 1:
        raise BadFlags("--concurrent-node-lifecycle-syncs must be at least 1")
    if values.allocate_node_cidrs and values.configure_cloud_routes and not values.cluster_cidr:
        raise BadFlags("--configure-cloud-routes needs --cluster-cidr")
    if values.cluster_cidr:
        dualstack.parse_ranges(values.cluster_cidr, "--cluster-cidr")
    given = values.as_dict()
    known = {name: given[name] for name in Options.__dataclass_fields__ if name in given}
    return Options(**known, cloud=load_cloud(values.cloud_provider, values.cloud_config))


class Manager(process.Manager):
    """Runs the selected loops, and the background work of the cloud."""

    def __init__(self, values: Values, options: Options, entries: Sequence[Entry[Options]]) -> None:
        super().__init__(AGENT, values)
        self._options, self._entries = options, entries

    async def lead(self, client: RestClient) -> None:
        cloud, builders = self._options.cloud, [each.build for each in self._entries]
        async with asyncio.TaskGroup() as group:
            group.create_task(self.fence.while_open(cloud.run) if self.fence else cloud.run(), name="cloud")
            await run_controllers(client, self._options, builders, fence=self.fence)


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM. Returns 2 for unusable flags, 1 when the lease or a loop is lost."""
    values = declare_flags().parse(argv)
    logs.setup("cloudcontroller", values.v, format=values.logging_format)
    try:
        options = to_options(values)
        entries = usable(select(values.controllers, CONTROLLERS), options)
    except (ValueError, OSError) as error:
        print(f"{AGENT}: {error}", file=sys.stderr)
        return 2
    return tasks.run(Manager(values, options, entries).run)
