"""Starts hosts of a running cluster: `python -m hardway.chaos.faults.poweron TOPOLOGY STATE HOST...`.

The hosts start as with `hardway up`, but this waits only for their init processes. A host that belongs to the
labs starts as with `hardway lab hosts`, because `up` would overwrite the files that the reader has written.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

from deploy.access.goals import Reporter
from deploy.bringup.barestart import BareStart
from deploy.bringup.plan import Plan
from deploy.bringup.start import Start
from deploy.hosts.edits import Edits
from deploy.plan.lock import Busy
from deploy.system import polling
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
            Start(plan, report).run(down)


def main(argv: list[str]) -> int:
    """Start the named hosts that are down."""
    cluster = Cluster.load(Path(argv[0]), Path(argv[1]))
    polling.retry(lambda: _start(cluster, argv[2:]), Busy, LOCK_TIMEOUT, 0.1)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
