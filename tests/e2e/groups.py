"""The clusters that several files share. A file joins one by having its mark in `pytestmark`.

The files of a group run one after the other, in any order, so each must leave the cluster as it found it.
A file without such a mark, and without `own_cluster`, is in the group CORE.
"""

from __future__ import annotations

import pytest

from tests.e2e.cluster import ONE_CONTROLLER

# The autoscaling lab has the default periods.
FAST_AUTOSCALING = {
    "controllers": {"flags": {"horizontal-pod-autoscaler-sync-period": "3s"}},
    "metricsserver": {"flags": {"metric-resolution": "10s", "kubelet-request-timeout": "8s"}},
}

CORE = pytest.mark.fork_group("e2e-core")
"""The cluster of `make up`. It has all tests of `make test`, which therefore starts no other."""
CLIENTS = pytest.mark.fork_group("e2e-clients", units=FAST_AUTOSCALING)
"""Three API servers, so that a client's requests reach different ones."""
WORKLOADS = pytest.mark.fork_group("e2e-workloads", hosts=ONE_CONTROLLER)
PODS = pytest.mark.fork_group("e2e-pods", hosts=ONE_CONTROLLER)
NETWORK = pytest.mark.fork_group("e2e-network", hosts=ONE_CONTROLLER)
NODES = pytest.mark.fork_group("e2e-nodes", hosts=ONE_CONTROLLER)
"""For files that reconfigure a worker's daemons, and so disturb the add-ons' pods."""
