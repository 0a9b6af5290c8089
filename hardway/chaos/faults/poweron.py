"""Starts hosts of a running cluster: `python -m hardway.chaos.faults.poweron TOPOLOGY STATE HOST...`.

The hosts start as with `hardway up`, but this waits only for their init processes and their loaded images.
A host that belongs to the labs starts as with `hardway lab hosts`, because `up` would overwrite the files
that the reader has written.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

from deploy.access.goals import Reporter
from deploy.bringup import loadedimages
from deploy.bringup.barestart import BareStart
from deploy.bringup.plan import Plan
from deploy.bringup.start import Start
from deploy.bringup.up import DEFAULT_TIMEOUT
from deploy.hosts.edits import Edits
from deploy.images.catchup import CatchUp
from deploy.plan.lock import Busy
from deploy.system import polling
from deploy.topology import Host
from hardway.chaos.cluster import UNDOING_FAULTS, Cluster
from hardway.chaos.faults import locks

LOCK_TIMEOUT = 60.0


@contextlib.contextmanager
def _turn(cluster: Cluster) -> Iterator[None]:
    """Hold the cluster's lock, unless its holder is waiting for the faults to be undone. Raises Busy."""
    with locks.held(cluster, ["power-on"]), contextlib.ExitStack() as held:
        try:
            held.enter_context(cluster.state.lock())
        except Busy as busy:
            if busy.purpose != UNDOING_FAULTS:
                raise
        yield


def _start(cluster: Cluster, names: list[str]) -> None:
    plan, report = Plan(cluster.topology, cluster.state), Reporter()
    with _turn(cluster):
        down = [host for host in map(cluster.topology.host, names) if not plan.control(host).is_up()]
        if any(Edits(cluster.state.host(host.name)).is_lab_host() for host in down):
            BareStart(Plan(cluster.topology, cluster.state, steps=()), report).fork(down)
        elif down:
            plan.make_certificates(report)
            start = Start(plan, report, imports_first=loadedimages.are_imported(plan))
            start.run(down)
            if start.imports_first:
                _start_kubelets(plan, [host for host in down if plan.topology.runs_pods(host)], report)


def _start_kubelets(plan: Plan, nodes: list[Host], report: Reporter) -> None:
    """Import the images that were loaded while these nodes were off, and then start their kubelets."""
    goals = []
    for control in map(plan.control, nodes):
        images = loadedimages.imported(CatchUp(control, plan.state.images))
        goals += [images, loadedimages.kubelet_running(control, images)]
    if missed := loadedimages.reach(goals, report, DEFAULT_TIMEOUT):
        sys.exit(f"{missed[0].goal.name}: {missed[0].problem}")


def main(argv: list[str]) -> int:
    """Start the named hosts that are down."""
    cluster = Cluster.load(Path(argv[0]), Path(argv[1]))
    polling.retry(lambda: _start(cluster, argv[2:]), Busy, LOCK_TIMEOUT, 0.1)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
