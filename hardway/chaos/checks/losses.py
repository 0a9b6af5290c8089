"""Models what each fault makes unavailable in the cluster, and what still works.

Some losses are certain: a killed etcd member cannot vote. Others are only possible: a member on a lossy link
sometimes votes. Checks that something must not happen use the certain losses, and checks that something must
happen use the possible losses.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from deploy.topology.fields import UNITS
from hardway.chaos.catalogue import Values
from hardway.chaos.targets import Target, View

MEMBER = "etcdlite"
# The components that a host can lose, in addition to its units.
CONTAINERS = "containers"  # the containers are not running
POWER = "power"  # containers restart afterwards, and kube-proxy's rules are lost
PODS = "pods"  # the pods are deleted deliberately
CPU = "CPU"  # everything runs, but too slowly for any deadline
CLIENTS = "the clients"  # the clients are outside the cluster, and count as an additional host
# The seconds that a fault may add to each step of a write before elections and handshakes time out.
BEARABLE_DELAY = 0.5
PACKETS_PER_STEP = 4
# TCP retransmits a lost packet after 0.2 s and doubles the wait each time. Above 5 % loss, a connection may
# stall for a long time.
DELAY_PER_LOST_PERCENT = 0.1
FULL_CORE = 100  # percent


class Link(NamedTuple):
    """A one-way network link between two hosts, for either etcd peer traffic or all other traffic."""

    source: str
    destination: str
    etcd_peers: bool


@dataclass(frozen=True)
class Losses:
    """The components and links that faults have made unavailable or slow.

    `parts` holds (host, unit) pairs. `delays` holds the seconds by which each host is slowed down.
    """

    parts: frozenset[tuple[str, str]] = frozenset()
    links: frozenset[Link] = frozenset()
    delays: Mapping[str, float] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.parts or self.links or self.delays)

    def lacks(self, host: str, *parts: str) -> bool:
        """Return True if any of these components is unavailable on the host."""
        return any((host, part) in self.parts for part in parts)

    def lacks_anywhere(self, *parts: str) -> bool:
        return any(part in parts for _, part in self.parts)

    def is_too_slow(self, host: str) -> bool:
        return self.delays.get(host, 0.0) > BEARABLE_DELAY

    def connects(self, one: str, other: str, *, etcd_peers: bool = False) -> bool:
        """Return True if requests and responses can pass between two hosts."""
        if self.is_too_slow(one) or self.is_too_slow(other):
            return False
        return self.links.isdisjoint({Link(one, other, etcd_peers), Link(other, one, etcd_peers)})

    def can_commit(self, hosts: View) -> bool:
        """Return True if some etcd member can reach a majority. Otherwise no write may be acknowledged."""
        running = [host for host in hosts.controllers if not self.lacks(host, MEMBER)]
        return any(
            sum(self.connects(leader, other, etcd_peers=True) for other in running) >= _majority(hosts)
            for leader in running
        )

    def quorum(self, hosts: View) -> frozenset[str]:
        """Return the etcd members that belong to a fully connected majority, so Raft can make progress."""
        running = [host for host in hosts.controllers if not self.lacks(host, MEMBER)]
        found: set[str] = set()
        for group in itertools.combinations(running, _majority(hosts)):
            pairs = itertools.combinations_with_replacement(group, 2)
            if all(self.connects(*pair, etcd_peers=True) for pair in pairs):
                found.update(group)
        return frozenset(found)

    def serves_clients(self, hosts: View) -> bool:
        """Return True if etcd's clients can reach a member of a quorum."""
        is_reached = any(self.connects(CLIENTS, host) for host in self.quorum(hosts))
        return is_reached and not self.lacks_anywhere(CPU)

    def has_slow_member(self, hosts: View) -> bool:
        """Return True if an etcd member is too slow. A slow leader may stay leader and delay all writes."""
        return any(map(self.is_too_slow, hosts.controllers))

    def has_api(self, hosts: View) -> bool:
        """Return True if the load balancer can reach an API server whose etcd member has a quorum."""
        servers = [host for host in self.quorum(hosts) if not self.lacks(host, "apiserver")]
        balancers = [host for host in hosts.balancers if not self.lacks(host, "haproxy")]
        is_reached = any(self.connects(balancer, server) for balancer in balancers for server in servers)
        return is_reached and not self.has_slow_member(hosts)

    def reaches_balancer(self, hosts: View, host: str, unit: str) -> bool:
        return not self.lacks(host, unit) and all(self.connects(host, each) for each in hosts.balancers)

    def is_ready(self, hosts: View, worker: str) -> bool:
        """Return True if the worker can report to the API server that it is Ready."""
        has_runtime = not self.lacks(worker, "containerd")
        return has_runtime and self.reaches_balancer(hosts, worker, "kubelet") and self.has_api(hosts)

    def spares_control_plane(self, hosts: View) -> bool:
        """Return True if the losses affect only workers and their links, and not the control plane."""
        others = {*hosts.controllers, *hosts.balancers, CLIENTS}
        has_parts = others.isdisjoint(host for host, part in self.parts if part != CPU)
        has_links = not any(link.source in others and link.destination in others for link in self.links)
        return has_parts and has_links and not any(map(self.is_too_slow, others))


def _majority(hosts: View) -> int:
    return len(hosts.controllers) // 2 + 1


def together(all_losses: Iterable[Losses]) -> Losses:
    """Combine the losses of faults that are active at the same time. Their delays add up."""
    return _merged(all_losses, lambda one, other: one + other)


def at_some_time(all_losses: Iterable[Losses]) -> Losses:
    """Return the union of the losses of several periods, with the longest delay for each host."""
    return _merged(all_losses, max)


def _merged(all_losses: Iterable[Losses], combine: Callable[[float, float], float]) -> Losses:
    parts: set[tuple[str, str]] = set()
    links: set[Link] = set()
    delays: dict[str, float] = {}
    for losses in all_losses:
        parts |= losses.parts
        links |= losses.links
        for host, seconds in losses.delays.items():
            delays[host] = combine(delays.get(host, 0.0), seconds)
    return Losses(frozenset(parts), frozenset(links), delays)


def all_the_time(all_losses: Sequence[Losses]) -> Losses:
    """Return the components and links that are unavailable in every one of several periods."""
    if not all_losses:
        return Losses()
    return Losses(
        frozenset.intersection(*(losses.parts for losses in all_losses)),
        frozenset.intersection(*(losses.links for losses in all_losses)),
    )


# -- the effect of each fault ------------------------------------------------------------------------------


@dataclass(frozen=True)
class Effect:
    """The certain and possible losses that a fault causes on one target.

    `restarted` is briefly unavailable when the fault starts and when it ends. `silenced` is unavailable until
    the daemon notices that its connection has stalled.
    """

    certain: Losses = Losses()
    possible: Losses = Losses()
    restarted: Losses = Losses()
    silenced: Losses = Losses()


@dataclass(frozen=True)
class Victim:
    """One target of a fault, with the fault's parameters. `side` lists the hosts of all its targets."""

    target: Target
    values: Values
    side: tuple[str, ...]
    hosts: View

    @property
    def host(self) -> str:
        return self.target.host

    def number(self, name: str) -> float:
        return float(self.values[name])

    def parts(self, *names: str) -> Losses:
        return Losses(parts=frozenset((self.host, name) for name in names))

    def units(self, *more: str) -> Losses:
        """Return the loss of the targeted unit, or of all units on the host if no unit is targeted."""
        units = (self.target.unit,) if self.target.unit else UNITS[self.hosts.role_of(self.host)]
        return self.parts(*units, *more)

    def slowed(self, seconds: float = math.inf) -> Losses:
        return Losses(delays={self.host: seconds})


def _certainly(losses: Losses) -> Effect:
    return Effect(certain=losses, possible=losses)


def _cut_links(victim: Victim, far: Iterable[str], direction: str, kinds: Sequence[bool]) -> Losses:
    links = set()
    for other, etcd_peers in itertools.product(far, kinds):
        if direction != "in":
            links.add(Link(victim.host, other, etcd_peers))
        if direction != "out":
            links.add(Link(other, victim.host, etcd_peers))
    return Losses(links=frozenset(links))


def _partition(victim: Victim) -> Effect:
    values = victim.values
    side = (victim.host,) if values["sides"] == "apart" else victim.side
    far = [host for host in victim.hosts.named(str(values["from"])) if host not in side]
    if values["from"] == "everyone":
        far.append(CLIENTS)
    kinds = (True,) if values["traffic"] == "store-peers" else (True, False)
    return _certainly(_cut_links(victim, far, str(values["direction"]), kinds))


def _failing_requests(victim: Victim) -> Effect:
    """Return the effect of a fault that makes a host's requests fail, even between its own daemons."""
    return Effect(possible=_cut_links(victim, victim.hosts.hosts, "both", (False,)))


def _delay(victim: Victim) -> Effect:
    seconds = (victim.number("ms") + victim.number("jitter")) / 1000
    return Effect(possible=victim.slowed(PACKETS_PER_STEP * seconds))


def _loss(victim: Victim) -> Effect:
    return Effect(possible=victim.slowed(DELAY_PER_LOST_PERCENT * victim.number("percent")))


def _slow_disk(victim: Victim) -> Effect:
    return Effect(possible=victim.slowed(victim.number("ms") / 1000), restarted=victim.parts(MEMBER))


def _starvation(victim: Victim) -> Effect:
    return Effect(possible=victim.parts(CPU)) if victim.number("percent") < FULL_CORE else Effect()


def _new_pods(victim: Victim) -> Effect:
    return Effect(possible=Losses(parts=frozenset((worker, PODS) for worker in victim.hosts.workers)))


EFFECTS: Mapping[str, Callable[[Victim], Effect]] = {
    "kill": lambda victim: _certainly(victim.units()),
    "balancer": lambda victim: _certainly(victim.units()),
    "pause": lambda victim: _certainly(victim.units()),
    "restart": lambda victim: _certainly(victim.units()),
    "sleep": lambda victim: _certainly(victim.units(CONTAINERS)),
    "power-off": lambda victim: _certainly(victim.units(CONTAINERS, POWER)),
    "power-on": lambda victim: Effect(),
    "starve": _starvation,
    # Certificates have validity periods, so a daemon with a wrong clock may be unable to connect.
    "clock": lambda victim: Effect(possible=victim.units()),
    "certificate": lambda victim: Effect(possible=victim.units()),
    "partition": _partition,
    "delay": _delay,
    "loss": _loss,
    "rate": lambda victim: Effect(possible=victim.slowed()),
    "stall": lambda victim: Effect(silenced=victim.units()),
    "lose-requests": _failing_requests,
    "lose-responses": _failing_requests,
    "small-disk": lambda victim: Effect(restarted=victim.parts(MEMBER)),
    "watched-disk": lambda victim: Effect(restarted=victim.parts(MEMBER)),
    "disk-slow": _slow_disk,
    "disk-full": lambda victim: Effect(possible=victim.slowed(), restarted=victim.parts(MEMBER)),
    "disk-fail": lambda victim: _certainly(victim.parts(MEMBER)),
    "torn-wal": lambda victim: Effect(possible=victim.parts(MEMBER)),
    "corrupt-wal": lambda victim: Effect(possible=victim.parts(MEMBER)),
    "replace-member": lambda victim: Effect(possible=victim.parts(MEMBER)),
    "fail-writes": lambda victim: Effect(possible=victim.parts("apiserver")),
    "fail-csi": lambda victim: Effect(),
    "compact": lambda victim: Effect(),
    "restore": lambda victim: Effect(possible=victim.parts(PODS), restarted=victim.units()),
    "drain": lambda victim: Effect(possible=victim.parts(PODS)),
    "rollout": _new_pods,
    "upgrade": _new_pods,
    "rollback": _new_pods,
}


def effects(fault: str, values: Values, targets: Sequence[Target], hosts: View) -> dict[str, Effect]:
    """Return the effect of a fault on each of its targets, keyed by host."""
    side = tuple(target.host for target in targets)
    return {target.host: EFFECTS[fault](Victim(target, values, side, hosts)) for target in targets}
