"""A cluster of the last release that named our images `hardway/NAME` resolves those names locally."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e import ownimages
from tests.e2e.cluster import Cluster, run, small_topology
from tests.released.version import Version

pytestmark = [pytest.mark.minutes(2), pytest.mark.needs("root", "busybox", "containerd", "kubectl")]


@pytest.mark.parametrize("release", ["85d997a7"], indirect=True)
def test_an_upgraded_cluster_does_not_use_docker_hub(release: Version, short_path: Path) -> None:
    topology = small_topology(short_path, "images", release.tree / "deploy/topologies/lab.yaml")
    cluster = Cluster(topology, short_path / "state")
    try:
        where = ["--topology", str(topology), "--state", str(cluster.state)]
        run(release.hardway(*where, "up"), timeout=400)
        legacy_image = ownimages.dns_image(cluster)
        assert legacy_image.startswith("docker.io/hardway/clusterdns:")
        cluster.hardway("down")

        cluster.hardway("up")
        assert ownimages.dns_image(cluster).startswith("hardway.internal/clusterdns:")
        ownimages.check_pruning_keeps_the_dns_image(cluster)
        ownimages.check_lost_images_are_resolved_locally(cluster, legacy_image)
    finally:
        cluster.hardway("clean")
