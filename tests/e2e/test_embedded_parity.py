"""On the embedded runtime too, the scenarios of tests/real/parity give the results of the real kubelet."""

from __future__ import annotations

import pytest

from tests.e2e import parity
from tests.e2e.cluster import SMALL, Cluster
from tests.real.parity import tables
from tests.support.seeds import sample

pytestmark = [pytest.mark.own_cluster(hosts=SMALL, runtime="embedded"), pytest.mark.minutes(3)]

SCENARIOS = sample(tables.on_embedded(tables.scenarios()), 16)


@pytest.mark.parametrize("table", parity.tables_of(SCENARIOS))
def test_table(cluster: Cluster, table: str) -> None:
    found = parity.differences(cluster, SCENARIOS, table)
    assert not found, "\n".join(found)
