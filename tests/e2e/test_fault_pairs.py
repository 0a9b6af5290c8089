"""A pair of faults on one target is refused, or leaves a healthy cluster with all acknowledged writes."""

from __future__ import annotations

import contextlib
import itertools
import secrets
from typing import Any

import pytest

from deploy.access import probes
from hardway.chaos import active, catalogue
from hardway.chaos.catalogue import FAULTS, CatalogueError
from hardway.chaos.cluster import Cluster as ChaosCluster
from hardway.chaos.faults import daemons, disks, members
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.faults.linux import network
from tests.e2e.cluster import CONTROLLERS, Cluster, eventually
from tests.support.seeds import sample

pytestmark = [pytest.mark.own_cluster(hosts=(*CONTROLLERS, "worker-0", "balancer")), pytest.mark.minutes(2)]
TARGET, WITNESS = "controller-1", "controller-0"
# The default quota would make a restart take minutes, and an etcd member connects only to its peers.
PARAMETERS: dict[str, dict[str, Any]] = {"starve": {"percent": 150}, "stall": {"port": 2380}}
LONG = 3600
PAIRS = sample(itertools.product(FAULTS, FAULTS), 10)


def inject(chaos: ChaosCluster, fault: str, host: str) -> active.Handle:
    kind, unit = FAULTS[fault].target, "etcdlite" if host == TARGET else "haproxy"
    is_whole_host = kind in (catalogue.HOST, catalogue.HOSTS)
    target = "all" if kind == catalogue.CLUSTER else host if is_whole_host else f"{host}/{unit}"
    return active.inject(chaos, fault, target, LONG, **PARAMETERS.get(fault, {}))


class Writes:
    """Writes keys to etcd, and remembers those that were acknowledged."""

    def __init__(self, chaos: ChaosCluster) -> None:
        self.chaos, self.prefix = chaos, f"/pairs/{secrets.token_hex(4)}/"
        self.acknowledged: set[str] = set()

    def write(self, host: str) -> bool:
        key = self.prefix + secrets.token_hex(4)
        with contextlib.suppress(FaultError):
            members.etcdctl(self.chaos, [host], "put", key, "x", "--command-timeout=1s", "--dial-timeout=1s")
            self.acknowledged.add(key)
        return key in self.acknowledged

    def missing_on(self, host: str) -> set[str]:
        found = members.etcdctl(self.chaos, [host], "get", "--prefix", "--keys-only", self.prefix)
        return self.acknowledged - set(found.split())


def check_healthy(chaos: ChaosCluster, writes: Writes, host: str) -> None:
    assert active.recorded(chaos) == []
    eventually("the member acknowledges a write", lambda: writes.write(TARGET), 120)
    assert writes.missing_on(TARGET) == set()
    assert all(probes.etcd_problem(chaos.network(each)) is None for each in CONTROLLERS)
    eventually("all units run", lambda: all(each.is_running for each in chaos.control(host).units().values()))
    member = daemons.definition(chaos, TARGET, disks.UNIT)
    assert (member.wrap, "FAKETIME" in member.environment, disks.is_small(chaos, TARGET)) == (
        (),
        False,
        False,
    )
    assert not [*disks.data(chaos, TARGET).glob(".filler"), *chaos.state.host(TARGET).glob("wal-*")]
    assert network.run_inside(chaos.network(TARGET), "nft", "list", "tables") == ""
    assert " tbf " not in network.run_inside(chaos.network(host), "tc", "qdisc", "show")


@pytest.mark.parametrize("first", dict.fromkeys(first for first, _ in PAIRS))
def test_a_second_fault_is_refused_or_harmless(cluster: Cluster, first: str) -> None:
    """The older fault is undone first, so it ends while the other one is still active."""
    chaos = ChaosCluster.open(state=cluster.state, topology=cluster.topology)
    host, writes = FAULTS[first].only if first == "balancer" else TARGET, Writes(chaos)
    refused, older = [], None
    eventually("etcd acknowledges a write", lambda: writes.write(TARGET), 120)
    try:
        for second in (later for earlier, later in PAIRS if earlier == first):
            older = older or inject(chaos, first, host)
            try:
                newer = inject(chaos, second, host)
            except (FaultError, CatalogueError) as error:
                refused.append(f"{second} ({type(error).__name__})")
                continue
            if "sleep" in (first, second):  # nothing else can end while the hosts are frozen
                (newer if second == "sleep" else older).undo()
            writes.write(WITNESS)
            older.undo()
            newer.undo()
            older = None
            check_healthy(chaos, writes, host)
    finally:
        print(f"{first}, until {second}: {len(refused)} refused: {', '.join(refused)}")
        active.sweep(chaos)
    check_healthy(chaos, writes, host)
    eventually("the whole cluster is healthy", lambda: cluster.hardway("status"), 180)
