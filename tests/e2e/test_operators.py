"""The test suites of an operator that pass on the API for tests also pass on the full cluster."""

from __future__ import annotations

from pathlib import Path

from tests.e2e import groups
from tests.e2e.cluster import Cluster
from tests.hardway.suites import KINDS, run_suites

pytestmark = groups.CLIENTS


def test_the_suites_pass_on_the_full_cluster(cluster: Cluster, tmp_path: Path) -> None:
    try:
        run_suites(tmp_path, f"--hardway-kubeconfig={cluster.kubeconfig}")
    finally:
        crds = [f"{kind.lower()}s.devserver.io" for kind in KINDS]
        cluster.kubectl("delete", "crd", "--ignore-not-found", *crds)
