"""A daemon on every controller and worker that connects the pods of several machines.

In a local cluster, the router has a route to every pod. Machines have no such router, so each machine gets a
route to every node's pod CIDR through that node. With the overlay network, the overlay agent
(`kubeproxy.overlay`) routes through tunnels instead. This daemon also writes a worker's CNI configuration
once the node has a pod CIDR. Traffic that leaves the cluster is masqueraded with the machine's address.
"""

from __future__ import annotations

import argparse
import ipaddress
import json
import logging
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path

from apimachinery.nodenetwork import internal_ip
from apimachinery.objects import Object
from componentbase import log
from deploy.access.api import Api, APIError, Unreachable
from deploy.hosts import network
from deploy.hosts.files import write_files
from deploy.plan import configs
from deploy.system import external, kernel

logger = logging.getLogger(__name__)
INTERVAL = 2.0
TIMEOUT = 60.0
# Marks our routes, so that other programs' routes are left alone (see /etc/iproute2/rt_protos).
PROTOCOL = "136"
MODULES = ("br_netfilter", "overlay", "vxlan")
_run = partial(external.run, timeout=TIMEOUT)


def ranges(nodes: Iterable[Object]) -> dict[str, tuple[str, str]]:
    """Return name -> (pod CIDR, InternalIP) for the nodes that have both."""
    found = {}
    for node in nodes:
        cidr, address = node.get("spec", {}).get("podCIDR"), internal_ip(node, 4)
        if cidr and address:
            found[node["metadata"]["name"]] = (cidr, address)
    return found


def changes(wanted: Mapping[str, str], present: Mapping[str, str]) -> list[str]:
    """Return the `ip route` commands that turn `present` into `wanted`. Both map a CIDR to its gateway."""
    gone = [f"route delete {cidr} proto {PROTOCOL}" for cidr in present if cidr not in wanted]
    fresh = [
        f"route replace {cidr} via {gateway} proto {PROTOCOL}"
        for cidr, gateway in wanted.items()
        if present.get(cidr) != gateway
    ]
    return gone + fresh


def rules(pods: str) -> str:
    """Return the nftables rules that masquerade pod traffic that leaves the cluster."""
    return f"""\
table ip hardway-podnetwork
delete table ip hardway-podnetwork
table ip hardway-podnetwork {{
    chain leave {{
        type nat hook postrouting priority srcnat; policy accept;
        ip saddr {pods} ip daddr != {pods} oifname != "cni0" masquerade
    }}
}}
"""


def _present() -> dict[str, str]:
    found = json.loads(_run(["ip", "-json", "route", "show", "proto", PROTOCOL]) or "[]")
    return {str(ipaddress.ip_network(each["dst"])): each.get("gateway", "") for each in found}


def _mtu(tunnels: str) -> int | None:
    """Return the MTU of the tunnel device, or None if there are no tunnels.

    Raises OSError if the overlay agent has not created the device yet.
    """
    return int(json.loads(_run(["ip", "-json", "link", "show", tunnels]))[0]["mtu"]) if tunnels else None


def settle(nodes: Iterable[Object], name: str, configuration: Path | None, tunnels: str = "") -> None:
    """Reconcile this machine's pod routes and CNI configuration with the nodes. Raises OSError."""
    known = ranges(nodes)
    own = known.pop(name, None)
    if own is not None and configuration is not None:
        content = configs.cni_conflist(own[0], _mtu(tunnels), routed=not kernel.filters_bridges()).encode()
        write_files(Path("/"), {str(configuration): (content, configs.mode(str(configuration)))})
    commands = changes({} if tunnels else dict(known.values()), _present())
    if commands:
        _run(["ip", "-force", "-batch", "-"], stdin="\n".join(commands) + "\n")
        logger.info("changed %d routes", len(commands))


def prepare(pods: str) -> None:
    """Enable packet forwarding and masquerading for pods on this machine. Raises OSError."""
    network.set_sysctls(network.HOST_SYSCTLS)
    _run(["nft", "-f", "-"], stdin=rules(pods))


def main(argv: Sequence[str]) -> int:
    """Poll the nodes and keep the pod routes up to date until the process is stopped."""
    parser = argparse.ArgumentParser(prog="podnetwork", description=__doc__)
    parser.add_argument(
        "--kubeconfig", type=Path, required=True, help="kubeconfig of a user that may list nodes"
    )
    parser.add_argument("--hostname-override", required=True, help="the name of this machine's node")
    parser.add_argument("--cluster-cidr", required=True, help="the cluster's pod CIDR")
    parser.add_argument("--cni-config", type=Path, help="the CNI configuration to write")
    parser.add_argument(
        "--tunnels", default="", help="the overlay device, if pod traffic is routed through one"
    )
    values = parser.parse_args(argv)
    log.setup("podnetwork", 0)
    kernel.modprobe("--all", "--quiet", *MODULES)  # they may be built in, so ignore a failure
    prepare(values.cluster_cidr)
    api, problem = Api.from_kubeconfig(values.kubeconfig), ""
    while True:
        before, problem = problem, ""
        try:
            nodes = api.get("/api/v1/nodes")["items"]
            settle(nodes, values.hostname_override, values.cni_config, values.tunnels)
        except (Unreachable, APIError, OSError) as error:
            problem = str(error)
            api = Api.from_kubeconfig(values.kubeconfig)  # the kubelet may have renewed its certificate
        if problem != before:
            logger.warning("%s", problem or "the API responds again")
        time.sleep(INTERVAL)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
