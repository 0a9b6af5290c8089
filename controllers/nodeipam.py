"""Node IPAM: gives every node one pod CIDR out of each range of `--cluster-cidr`, as long as it exists."""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Iterable
from typing import ClassVar

from apimachinery import nodenetwork
from apimachinery import objects as o
from apimachinery.api import Node
from componentbase import dualstack
from controllers.options import Options
from controllers.runtime import Context, Controller, TryAgain, ignore_not_found
from kubeclient.resources import NODES

WORKERS = 16  # nodes written in parallel


class CidrSetFull(Exception):
    """No free CIDR is left."""


class CidrSet:
    """The node-sized blocks of a cluster CIDR and their owners. Pure.

    Example: the cluster CIDR 10.200.0.0/16 with a node mask of 24 has 256 blocks of 256 addresses. They are
    given out in turn, so a released block, to which routes may still lead, comes last. Only a node that
    comes back gets its block again, since its host is set up for it. Raises ValueError when the node
    mask does not fit into the cluster CIDR.
    """

    def __init__(self, cluster: str, node_mask: int) -> None:
        self._cluster = ipaddress.ip_network(cluster)
        self._mask = node_mask
        if not self._cluster.prefixlen <= node_mask <= self._cluster.max_prefixlen:
            raise ValueError(f"--node-cidr-mask-size={node_mask} does not fit into --cluster-cidr={cluster}")
        self._size = 1 << (self._cluster.max_prefixlen - node_mask)
        self._count = 1 << (node_mask - self._cluster.prefixlen)
        self._users: Counter[int] = Counter()  # block -> the number of its owners
        self._blocks: dict[str, range] = {}  # by owner
        self._last: dict[int, str] = {}  # released block -> its last owner
        self._next = 0

    def occupy(self, cidr: str, owner: str) -> bool:
        """Record that `owner` has this range, which may be larger or smaller than a block.

        False when another owner has a part of its blocks, or it is outside the cluster CIDR.
        """
        blocks = self._overlapped(cidr)
        if blocks:
            self._take(blocks, owner)
        return bool(blocks) and all(self._users[index] == 1 for index in blocks)

    def reserve(self, cidr: str) -> None:
        """Exclude every block that overlaps `cidr` (the service range)."""
        self._users.update(self._overlapped(cidr))

    def allocate(self, owner: str) -> str:
        """The owner's block: its present one, or else the next free one. Raises CidrSetFull."""
        former = [index for index, name in self._last.items() if name == owner]
        if owner not in self._blocks and former:
            self._take(range(former[0], former[0] + 1), owner)
        elif owner not in self._blocks:
            if len(self._users) >= self._count:
                raise CidrSetFull
            while self._next in self._users:
                self._next = (self._next + 1) % self._count
            self._take(range(self._next, self._next + 1), owner)
            self._next = (self._next + 1) % self._count
        return f"{self._cluster.network_address + self._blocks[owner][0] * self._size}/{self._mask}"

    def release(self, owner: str) -> None:
        for index in self._blocks.pop(owner, ()):
            self._users[index] -= 1
            if not self._users[index]:
                del self._users[index]
                self._last[index] = owner

    def _take(self, blocks: range, owner: str) -> None:
        self.release(owner)
        self._blocks[owner] = blocks
        self._users.update(blocks)
        for index in blocks:
            self._last.pop(index, None)

    def _overlapped(self, cidr: str) -> range:
        other, base = ipaddress.ip_network(cidr, strict=False), int(self._cluster.network_address)
        if other.version != self._cluster.version:
            return range(0)
        first, last = ((int(each) - base) // self._size for each in (other[0], other[-1]))
        return range(max(first, 0), min(last + 1, self._count))


def cidr_sets(options: Options) -> dict[int, CidrSet]:
    """The blocks of each version of IP, in the order of the flag. Raises ValueError, which names a flag."""
    clusters = dualstack.parse_ranges(options.cluster_cidr, "--cluster-cidr")
    masks = {4: options.node_cidr_mask_size, 6: options.node_cidr_mask_size_ipv6}
    sets: dict[int, CidrSet] = {each.version: CidrSet(str(each), masks[each.version]) for each in clusters}
    if options.service_cluster_ip_range:
        # The API server takes the flag's ranges strictly, but this one has always taken `10.0.0.1/24` too.
        for text in options.service_cluster_ip_range.split(","):
            for blocks in sets.values():
                try:
                    blocks.reserve(text.strip())
                except ValueError as error:
                    raise ValueError(f"--service-cluster-ip-range: {error}") from None
    return sets


class NodeIPAMController(Controller):
    """Assigns a free block of `--cluster-cidr` to each new node.

    A block is chosen and recorded without an await in between, so several workers never give out the same
    one. At the start the existing CIDRs of all nodes are recorded before any new one is given out.
    """

    name: ClassVar[str] = "node-ipam-controller"
    queue_name: ClassVar[str] = "cidrallocator_node"
    account: ClassVar[str] = "node-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=WORKERS, component="cidrAllocator")
        self.cidrs = cidr_sets(ctx.options)
        self._waiting: set[str] = set()  # nodes for which no block was left
        self.nodes = self.watch(NODES, self.enqueue)

    async def run(self) -> None:
        self._occupy(self.nodes.store.list())
        await super().run()

    async def sync(self, key: str) -> float | None:
        node = self.nodes.store.get(key)
        self._waiting.discard(key)
        if node is None:
            self._release(key)
            for waiting in self._waiting:
                self.queue.add(waiting)
            return None
        if o.pod_cidrs(node):
            self._occupy([node])
            return None
        if o.is_terminating(node):
            return None
        try:
            cidrs = [blocks.allocate(key) for blocks in self.cidrs.values()]
        except CidrSetFull:
            self._release(key)  # a node gets a block of each family, or none
            self._waiting.add(key)
            text = f"Node {key} status is now: CIDRNotAvailable"
            self.event(node, NODES, "CIDRNotAvailable", text)
            raise TryAgain(f"no pod CIDR is left for {key}") from None
        patch = {"metadata": {"uid": o.uid(node)}, "spec": {"podCIDR": cidrs[0], "podCIDRs": cidrs}}
        await ignore_not_found(self.client.patch(NODES, key, patch))
        self.log.info("pod CIDR assigned", extra={"node": key, "cidr": ",".join(cidrs)})
        return None

    def _release(self, node: str) -> None:
        for blocks in self.cidrs.values():
            blocks.release(node)

    def _occupy(self, nodes: Iterable[Node]) -> None:
        for node in nodes:
            for cidr in o.pod_cidrs(node):
                where = {"node": o.name(node), "cidr": cidr}
                if cidr in nodenetwork.unusable(node):
                    self.log.error(
                        "pod CIDR is invalid: delete the Node, and restart its kubelet", extra=where
                    )
                elif not any(blocks.occupy(cidr, o.name(node)) for blocks in self.cidrs.values()):
                    self.log.error("pod CIDR taken or outside the cluster's", extra=where)
