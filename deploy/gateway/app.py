"""Starts the gateway, the daemon that connects a local cluster to the machine's network."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
from collections.abc import Callable, Sequence
from functools import partial
from ipaddress import IPv4Network, ip_network
from pathlib import Path

from apimachinery import objects as o
from apimachinery.api import Service
from apimachinery.objects import AnyObject
from componentbase import accounts, daemon, filelock, flags, portguard, tasks, version
from componentbase.backoff import Backoff
from componentbase.http import server
from deploy import advice
from deploy.gateway import (
    machineregistries,
    online,
    plan,
    preloaded,
    prepare,
    proxy,
    pulls,
    resolver,
    substitutes,
)
from deploy.gateway.collector import Collector
from deploy.gateway.conflicts import PERIOD, Conflicts
from deploy.gateway.distribution import Distribution
from deploy.gateway.hosting import Hosting
from deploy.gateway.localregistry import LocalRegistry
from deploy.gateway.notices import Notices
from deploy.gateway.portforward import PortForwarder
from deploy.gateway.services import Front, PortForward, Settings, forwards, is_exposed, service_key
from deploy.gateway.sockets import ClusterNetwork
from deploy.plan.state import IMAGES
from deploy.topology import HostPort
from kubeclient.events import EventRecorder
from kubeclient.informer import Informer, InformerFactory
from kubeclient.resources import ENDPOINTSLICES, NODES, SERVICES
from kubeclient.rest import RestClient

logger = logging.getLogger(__name__)

GRACE = 0.5  # seconds that running pulls get to finish when the gateway exits; nodes retry


def declare_flags() -> flags.Flags:
    declared = flags.Flags("gateway", "Connects a local cluster to its machine.", version=version.GIT_VERSION)
    declared.string("netns", "", "The network namespace of the cluster's router.")
    declared.string("dns-listen", "", "The address on which to serve DNS to hosts; empty to disable.")
    declared.string("resolv-conf", "/etc/resolv.conf", "The file that lists the machine's name servers.")
    declared.string("machine-name", "", "The DNS name that resolves to the machine.")
    declared.string("machine-address", "", "The address for --machine-name. Default: the outbound address.")
    declared.strings("proxies", [], "Proxies on the machine's loopback (address:port).")
    declared.string("proxy-listen", "", "The router address on which hosts can reach the proxies.")
    declared.string("proxy-clients", "", "The address range that may use the proxies.")
    declared.string("kubeconfig", "", "The kubeconfig for watching the Services to expose on the machine.")
    declared.string("node-address", "127.0.0.1", "The machine's address for NodePorts, or empty for none.")
    declared.string("load-balancers", "", "The load balancer address range, if the router has routes to it.")
    declared.strings("host-ports", [], "Host ports to expose (protocol:address:port:host's address:port).")
    declared.string("report", "", "The file in which to list the open port forwards.")
    declared.string(
        "hosts", "", "The addresses of the cluster's hosts, which may pull images from the gateway."
    )
    declared.port("registry-port", 0, "The local registry's port on localhost; 0 to disable.")
    declared.string("hosts-ipv6", "", "The hosts' IPv6 subnet, used for IPv6-only Services.")
    declared.string("registry-listen", "", "The address at which hosts pull from the local registry.")
    declared.string("registry-pods", "", "The pods' address range, if pods and hosts may push.")
    declared.strings(
        "machine-registries", [], "Ports of registries on localhost, or `advertised`, for nodes."
    )
    declared.string("stand-ins-listen", "", "The address at which hosts pull substitutes for public images.")
    declared.strings(
        "stand-ins-unless", [], "Upstream registry URLs. Substitute images are served only if all are down."
    )
    declared.boolean("substitute-any-tag", False, "Also serve substitutes for tags of other versions.")
    declared.boolean("report-substitutes", False, "Record substitutes' events, if a kubelet is not ours.")
    declared.string("advice-for", "", "How the commands in the gateway's messages select the cluster.")
    return declared


def main(argv: Sequence[str]) -> int:
    """Run the gateway; return the exit status."""
    return daemon.main("gateway", declare_flags(), run, argv)


async def run(values: flags.Values) -> None:
    """Run all parts of the gateway until cancelled."""
    advice.select(advice.Cluster.decoded(values.advice_for))
    hosting = Hosting(
        f"localhost:{values.registry_port}" if values.registry_port else "",
        values.registry_listen if values.registry_pods else "",
    )
    names = _resolver(values)
    notices = Notices(partial(online.reaches_any, values.stand_ins_unless, os.environ, names.addresses))
    # A second gateway would find the ports in use, and would delete the first one's reports on exit.
    lock = filelock.locked(Path(values.report).parent) if values.report else contextlib.nullcontext()
    with lock, contextlib.closing(ClusterNetwork(values.netns)) as cluster:
        async with asyncio.TaskGroup() as group:
            if values.registry_port:
                group.create_task(_local_registry(values, cluster, hosting), name="registry")
            if values.stand_ins_listen:
                group.create_task(_substitutes(values, cluster, notices), name="substitutes")
            if values.dns_listen:
                group.create_task(_resolve(values, cluster, names), name="dns")
            for each in values.proxies:
                clients = IPv4Network(values.proxy_clients)
                group.create_task(
                    proxy.serve(cluster, values.proxy_listen, clients, each), name=f"proxy/{each}"
                )
            if values.kubeconfig:
                work = tasks.forever("services", lambda: _use_the_api(values, cluster, hosting, notices), 1.0)
                group.create_task(work, name="services")
            logger.info("started", extra={"dns": values.dns_listen or "none"})
            await asyncio.Event().wait()


def _resolver(values: flags.Values) -> resolver.Resolver:
    fixed = values.machine_address
    return resolver.Resolver(
        Path(values.resolv_conf),
        values.machine_name,
        (lambda: fixed) if fixed else resolver.machine_address,
    )


async def _resolve(values: flags.Values, cluster: ClusterNetwork, asked: resolver.Resolver) -> None:
    address, _, port = values.dns_listen.rpartition(":")
    datagrams = await cluster.receiving(address, int(port))
    streams = await cluster.listening(address, int(port))
    await resolver.serve(asked, datagrams, streams)


async def _local_registry(values: flags.Values, cluster: ClusterNetwork, hosting: Hosting) -> None:
    handed = os.environ.get(plan.ACCOUNTS_VARIABLE)
    asking = socket.socket(fileno=int(handed)) if handed else accounts.new_socket()
    owners = {int(each) for each in os.environ.get(plan.OWNERS_VARIABLE, "0").split(",")}
    process = Distribution(Path("/run"), Path(plan.REGISTRY_STORAGE), prepare.registry_program)
    guard = portguard.Guard(accounts.Accounts(asking), owners)
    collector = Collector(Path(plan.REGISTRY_STORAGE), Path(IMAGES))
    registry = LocalRegistry(values.registry_port, process, guard, Path(plan.REGISTRY_REPORT), collector)
    address, _, port = values.registry_listen.rpartition(":")
    pods = IPv4Network(values.registry_pods) if values.registry_pods else None
    for_hosts = pulls.application(IPv4Network(values.hosts), registry.forward, pushing_pods=pods)
    sock = await cluster.listening(address, int(port))
    await tasks.until_one_returns(
        server.serve(for_hosts, sock=sock, shutdown_grace=GRACE),
        registry.run(hosting.set_open),
        tasks.forever("garbage collection of the registry", collector.step, 0),
    )


async def _substitutes(values: flags.Values, cluster: ClusterNetwork, notices: Notices) -> None:
    sources = substitutes.Sources(
        loaded=Path(IMAGES),
        build=prepare.substitute,
        online=notices.online,
        failed=notices.add,
        missing=notices.add_missing,
        any_tag=values.substitute_any_tag,
    )
    address, _, port = values.stand_ins_listen.rpartition(":")
    async with tasks.Background("substitutes") as background:
        for_hosts = pulls.application(
            IPv4Network(values.hosts), substitutes.SubstituteRegistry(sources, background).pull
        )
        await server.serve(for_hosts, sock=await cluster.listening(address, int(port)), shutdown_grace=GRACE)


async def _use_the_api(
    values: flags.Values, cluster: ClusterNetwork, hosting: Hosting, notices: Notices
) -> None:
    """Run the parts that need the API. Raises OSError if the kubeconfig is missing, as in the first labs."""
    async with (
        RestClient.from_kubeconfig(values.kubeconfig, user_agent="hardway-gateway") as client,
        asyncio.TaskGroup() as group,
    ):
        publishing = tasks.forever("hosting", lambda: hosting.step(client), 0, backoff=Backoff(0.2, 5.0))
        group.create_task(publishing, name="hosting")
        recorder = EventRecorder(client, "gateway")
        group.create_task(recorder.run(), name="events")
        group.create_task(
            tasks.forever("notices", lambda: notices.step(client, recorder), 1.0), name="notices"
        )
        if values.report_substitutes:
            reporting = tasks.forever(
                "preloaded", partial(preloaded.report_preloaded, client, recorder, Path(IMAGES)), 1.0
            )
            group.create_task(reporting, name="preloaded")
        if values.machine_registries:
            relaying = machineregistries.run(
                client, Path(plan.NODE_SOCKETS), values.machine_registries, values.registry_port
            )
            group.create_task(relaying, name="machine registries")
        conflicts = Conflicts(client, recorder)
        on_services = tasks.forever("conditions", conflicts.report_services, 0, backoff=Backoff(0.2, 5.0))
        group.create_task(on_services, name="conditions")
        on_pods = tasks.forever("port conflicts", lambda: conflicts.report_pods(hosting.conflict), PERIOD)
        group.create_task(on_pods, name="port conflicts")
        await _open_services(values, cluster, client, conflicts)


def _set_on_change[ObjectT: AnyObject](
    event: asyncio.Event, informer: Informer[ObjectT], matters: Callable[[ObjectT], bool]
) -> None:
    """Set `event` after each list, and after each change where `matters` accepts the old or new object."""

    def on_change(*versions: ObjectT) -> None:
        if any(map(matters, versions)):
            event.set()

    informer.add_handler(on_change, on_change, on_change, after_list=event.set)


async def _open_services(
    values: flags.Values, cluster: ClusterNetwork, client: RestClient, conflicts: Conflicts
) -> None:
    """Forward ports on the machine to the cluster's Services, until cancelled."""
    factory = InformerFactory(client)
    services = factory.informer(SERVICES)
    slices = factory.informer(ENDPOINTSLICES)
    nodes = factory.informer(NODES)
    networks = [ip_network(each) for each in (values.hosts, values.hosts_ipv6, values.load_balancers) if each]
    settings = Settings(values.node_address, networks, [HostPort.parse(each) for each in values.host_ports])
    planned: Sequence[Service] = ()

    def wanted() -> dict[Front, PortForward]:
        nonlocal planned
        if not factory.synced:
            return {}
        planned = services.store.list()
        return forwards(planned, slices.store.list(), nodes.store.list(), settings)

    opened = PortForwarder(cluster, wanted, Path(values.report), lambda rows: conflicts.update(planned, rows))
    # Planning reads all objects, so changes to plain ClusterIP Services must not trigger it.
    _set_on_change(
        opened.changed, services, lambda each: is_exposed(each) or bool(o.status(each).get("conditions"))
    )
    _set_on_change(opened.changed, slices, lambda each: is_exposed(services.store.get(service_key(each))))
    _set_on_change(opened.changed, nodes, lambda _: True)
    async with asyncio.TaskGroup() as group:
        group.create_task(factory.run(), name="informers")
        group.create_task(opened.run(), name="port forwards")
