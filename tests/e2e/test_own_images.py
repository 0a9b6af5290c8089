"""Hardway's own images on both runtimes: pruning keeps them, and a worker that has lost them stays local."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from tests.e2e import ownimages
from tests.e2e.cluster import RUNTIMES, Cluster, small_topology
from tests.support.seeds import sample

pytestmark = pytest.mark.minutes(2)


@pytest.mark.parametrize("runtime", sample(RUNTIMES, 1))
def test_no_worker_requests_our_images_from_docker_hub(short_path: Path, runtime: str) -> None:
    topology = small_topology(short_path, "own-images")
    topology.write_text(yaml.safe_dump({**yaml.safe_load(topology.read_text()), "runtime": runtime}))
    cluster = Cluster(topology, short_path / "state")
    try:
        cluster.hardway("up")
        ownimages.check_pruning_keeps_the_dns_image(cluster)
        ownimages.check_lost_images_are_resolved_locally(cluster, "docker.io/hardway/clusterdns:0123456789ab")
    finally:
        cluster.hardway("clean")
