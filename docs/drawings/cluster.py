"""The facts of the default cluster that several pictures show."""

from __future__ import annotations

from deploy.topology import TOPOLOGIES, load

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
NETWORK = TOPOLOGY.network
CONTROLLERS = TOPOLOGY.by_role("controller")
WORKERS = TOPOLOGY.by_role("worker")
[BALANCER] = TOPOLOGY.by_role("balancer")
OUTSIDE = ":".join(map(str, TOPOLOGY.outside))
# Nodes get these in the order in which they register. The pictures show the order of their names.
POD_RANGES = list(NETWORK.pods.subnets(new_prefix=NETWORK.node_mask_size))[: len(WORKERS)]
