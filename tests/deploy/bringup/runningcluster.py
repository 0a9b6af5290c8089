"""A cluster of stub hosts that `up` accepts. A test file imports the fixture `any_machine` with it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from deploy.bringup import doctor
from deploy.bringup.plan import Plan
from deploy.bringup.up import BringUp
from deploy.gateway import router
from deploy.hosts import files
from deploy.images import standard
from deploy.plan import steps
from deploy.topology import ROUTER, Topology
from tests.deploy.bringup.livecluster import NODES, LiveCluster
from tests.deploy.bringup.stubhosts import SMALL, Lines, StubHosts, TemporaryState

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
DNS = "/apis/apps/v1/namespaces/kube-system/deployments/clusterdns"
CONTROLLER = SMALL.host("controller-0")
WITHOUT_ADD_ONS = [step for step in steps.STEPS if step is not steps.CLUSTER_DNS]  # they take most time


@dataclass
class Running:
    """A cluster whose hosts are all up, as an earlier `up` has left them."""

    hosts: StubHosts
    cluster: LiveCluster
    report: Lines = field(default_factory=Lines)
    accepted: int = 0

    def up(
        self, now: Topology = SMALL, taken: Sequence[steps.Step] = WITHOUT_ADD_ONS, timeout: float = 20
    ) -> list[str]:
        """Returns the names of the missed goals."""

        def accept() -> None:
            self.accepted += 1

        plan = Plan(now, self.hosts.state, taken)
        return [each.goal.name for each in BringUp(plan, self.report, timeout).run(accept)]

    def file(self, host: str, path: str) -> Path:
        return self.hosts.state.host(host) / path.lstrip("/")

    def said(self, words: str) -> list[str]:
        return [line for line in self.report.lines if words in line]

    def run_dns(self) -> None:
        if self.cluster.server.writes[-1].startswith(f"PATCH {DNS}?"):
            count = self.cluster.server.find(DNS)["spec"]["replicas"]
            status = dict.fromkeys(("replicas", "readyReplicas", "updatedReplicas"), count)
            self.cluster.server.call("PATCH", f"{DNS}/status", {"status": status | {"observedGeneration": 9}})


def boot(hosts: StubHosts, cluster: LiveCluster) -> Running:
    plan, made = Plan(SMALL, hosts.state), Running(hosts, cluster)
    for archive in (standard.basic(hosts.state.images), plan.daemons_image):
        archive.path.touch()  # so nothing is built
    for host in SMALL.hosts:
        files.prepare(hosts.state.host(host.name), plan.files(host, doctor.machine()), plan.units(host))
    hosts.start(SMALL, *(host.name for host in SMALL.hosts))
    hosts.start(SMALL, ROUTER, units=["gateway"])
    (hosts.state.run / router.STARTED_FOR).write_text(router._settings_text(SMALL))
    for number, host in enumerate(SMALL.nodes):
        cluster.server.call("PATCH", f"{NODES}/{host.name}", {"spec": {"podCIDR": f"10.200.{number}.0/24"}})
        cluster.server.create(LEASES, {"metadata": {"name": host.name}})
    cluster.server.on_write = made.run_dns
    return made


@pytest.fixture(autouse=True)
def any_machine(monkeypatch: pytest.MonkeyPatch, state: TemporaryState) -> None:
    """No host starts here, so the machine need not pass the checks for that."""
    monkeypatch.setattr(doctor, "before_start", lambda *_, **__: [])
    state.with_keys()
