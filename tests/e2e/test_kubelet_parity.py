"""The scenarios of tests/real/parity give the results that were recorded from the real kubelet."""

from __future__ import annotations

import re

import pytest

from tests.e2e import parity
from tests.e2e.cluster import SMALL, Cluster
from tests.real.parity import tables
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.own_cluster(hosts=SMALL),  # with one controller, whose units the outages stop
    pytest.mark.minutes(4),
]

SCENARIOS = sample(tables.scenarios(), 24)


def _shims_given_up(cluster: Cluster) -> list[str]:
    """Containerd's log about each sandbox or container that it could not load when it last started.

    It may explain a `SandboxChanged`: containerd 1.7 gives up a living sandbox if its shim is silent for
    five seconds, or if `runc ps` fails once (containerd's issue 13784).
    """
    log = (cluster.state / "hosts/worker-0/var-log/containerd.log").read_text(errors="replace")
    start = log.rpartition("starting containerd")[2].partition("containerd successfully booted")[0]
    ids = set(re.findall(r"shim.* id=([0-9a-f]{64})", start))
    return [line for line in log.splitlines() if any(each in line for each in ids)]


@pytest.mark.parametrize("table", parity.tables_of(SCENARIOS))
def test_table(cluster: Cluster, table: str) -> None:
    found = parity.differences(cluster, SCENARIOS, table)
    print(*_shims_given_up(cluster), sep="\n")  # shown after a failure, when the host's logs are gone
    assert not found, "\n".join(found)
