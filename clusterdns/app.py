"""The cluster's DNS server: flags and wiring.

apiserver --list+watch--> informers --> Records --> UDP and TCP :53
                                        everything else --> upstream servers
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from pathlib import Path

from apimachinery.userfiles.urls import is_host
from clusterdns import cache, config, daemon, forward
from clusterdns.records import DEFAULT_TTL
from componentbase import flags, log, tasks, version, wellknown

logger = logging.getLogger(__name__)


def declare_flags() -> flags.Flags:
    declared = flags.Flags(
        "clusterdns", "Resolves the names of services and pods.", version=version.GIT_VERSION
    )
    declared.string("domain", wellknown.CLUSTER_DOMAIN, "The cluster's domain.", check=_check_domain)
    declared.string("listen", "0.0.0.0:53", "Address for DNS over UDP and TCP.", check=daemon.split_address)
    declared.string("kubeconfig", "", "kubeconfig of the apiserver (default: the pod's service account).")
    declared.strings(
        "forward",
        [],
        "Upstream servers (address or address:port) instead of those in resolv-conf.",
        check=_check_upstreams,
    )
    declared.string("resolv-conf", "/etc/resolv.conf", "File with the upstream servers.")
    declared.integer(
        "max-concurrent", forward.MAX_IN_FLIGHT, "Limit of queries at upstream servers; 0 for the default."
    )
    declared.integer("cache-ttl", cache.MAX_TTL, "Longest time to cache an upstream's response, in seconds.")
    declared.integer("ttl", DEFAULT_TTL, "TTL of cluster names, in seconds.")
    declared.string(
        "health-listen", "0.0.0.0:8080", "Address of /health; empty for none.", check=_check_listener
    )
    declared.string(
        "ready-listen", "0.0.0.0:8181", "Address of /ready; empty for none.", check=_check_listener
    )
    declared.string(
        "metrics-listen", "0.0.0.0:9153", "Address of /metrics; empty for none.", check=_check_listener
    )
    declared.duration("lameduck", 5.0, "Time to serve queries after SIGTERM, while /ready fails.")
    declared.integer("v", 0, "Log verbosity.", short="v")
    return declared


def _check_domain(text: str) -> None:
    if text.strip(".") and not is_host(text.strip(".")):
        raise ValueError("must be a DNS name, such as cluster.local")


def _check_listener(text: str) -> None:
    if text:
        daemon.split_address(text)


def _check_upstreams(items: list[str]) -> None:
    for item in items:
        if "/" not in item:  # or else it is a file like resolv.conf
            forward.parse_upstream(item)


def main(argv: Sequence[str]) -> int:
    """Run the server; returns the exit status."""
    values = declare_flags().parse(argv)
    log.setup("clusterdns", values.v)
    return tasks.run(lambda: run(values))


def block_of(values: flags.Values) -> config.Block:
    """The server block that the flags stand for. It is like that of kubeadm. Raises ValueError."""
    host, port = daemon.split_address(values.listen)
    domain = config.absolute(values.domain)
    upstreams = tuple(values.forward) or (str(Path(values.resolv_conf).absolute()),)
    return config.Block(
        addresses=[(domain, port), (".", port)],
        bind=(host,),
        plugins=["errors", "cache", "kubernetes", "loop", "forward", "loadbalance"],
        cache_zones=(".",) if values.cache_ttl > 0 else (),
        cache={kind: config.Caching(values.cache_ttl, disabled=(domain,)) for kind in ("success", "denial")},
        kubernetes=config.Kubernetes((domain, *config.REVERSE), config.REVERSE, "insecure", values.ttl),
        on_loop="stop forwarding",
        forward=[config.Forward(to=upstreams, max_concurrent=max(0, values.max_concurrent))],
    )


async def run(values: flags.Values) -> None:
    """Run the daemon until cancelled."""
    logger.info("starting", extra={"domain": values.domain})
    async with daemon.running() as server:
        await server.configure(values, [block_of(values)])
        await asyncio.Event().wait()
