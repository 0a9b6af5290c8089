"""The etcd leader dies under load. The shared cluster must go on as before."""

from __future__ import annotations

import pytest

from tests.e2e.cluster import Cluster

pytestmark = pytest.mark.core


def test_the_leader_of_etcd_is_killed_under_load(cluster: Cluster) -> None:
    text = cluster.hardway("chaos", "run", "leader-killed", timeout=600)
    assert "0 violations in 1 scenario" in text, text
