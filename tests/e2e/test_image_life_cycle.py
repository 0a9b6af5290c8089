"""The life cycle of images on both runtimes: what is pinned, what is freed, and what the disk holds."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import yaml

from deploy.inventory.unusedimages import storage
from deploy.plan.state import State
from deploy.topology import load as load_topology
from tests.deploy import archives
from tests.e2e.cluster import RUNTIMES, Cluster, eventually, run, small_topology
from tests.e2e.ownimages import WORKER, image_names
from tests.support import pushing
from tests.support.seeds import sample
from tests.support.sockets import short_folder

pytestmark = pytest.mark.minutes(2)
NAME = "docker.io/library/rebuilt:dev"
SIZE = 4 << 20
LOADS = 6
# Logs and etcd's files grow with time, whether images are loaded or not.
OTHER_GROWTH = ("*.log", "*/etcd/*", "*/var-log/*")


@pytest.fixture(scope="module", params=sample(reversed(RUNTIMES), 1))
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with short_folder() as folder:
        topology = small_topology(folder, "cycle")
        document = yaml.safe_load(topology.read_text())
        document["hosts"] = [host for host in document["hosts"] if host["name"] != "worker-1"]
        ages = {"imageMinimumGCAge": "1s", "imageMaximumGCAge": "15s"}
        topology.write_text(yaml.safe_dump({**document, "runtime": request.param, "kubelet": ages}))
        started = Cluster(topology, folder / "state")
        try:
            started.hardway("up")
            yield started
        finally:
            started.hardway("clean")


def load(cluster: Cluster, folder: Path, version: int) -> None:
    (folder / "data").write_bytes(os.urandom(SIZE))
    (folder / "version").write_text(str(version))
    said = cluster.hardway("load", str(folder), f"--as={NAME}", "--base=busybox:1.35", "--to=/app")
    assert "warning" not in said


def run_pod(cluster: Cluster, name: str, image: str) -> str:
    """Start a pod that sleeps, and return the version of its image."""
    cluster.kubectl("run", name, f"--image={image}", "--image-pull-policy=Never", "--", "sleep", "3600")
    cluster.kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=110s")
    return cluster.kubectl("exec", name, "--", "cat", "/app/version")


def delete_pod(cluster: Cluster, name: str) -> None:
    cluster.kubectl("delete", "pod", name, "--now")


def large_files(cluster: Cluster) -> set[tuple[int, int]]:
    """Return the inode and size of each file in the state folder that could hold a version's data."""
    found = set()
    for folder, _, names in os.walk(cluster.state):
        for path in (Path(folder, name) for name in names):
            with contextlib.suppress(FileNotFoundError):
                if SIZE <= (about := path.lstat()).st_size < SIZE + (64 << 10):
                    found.add((about.st_ino, about.st_size))
    return found


def disk_usage(cluster: Cluster) -> int:
    excluded = (f"--exclude={pattern}" for pattern in OTHER_GROWTH)
    return int(run(["du", "-sx", "--block-size=1", *excluded, str(cluster.state)], code=None).split()[0])


def test_every_loaded_version_stays_until_it_is_pruned(cluster: Cluster, tmp_path: Path) -> None:
    empty = disk_usage(cluster)
    load(cluster, tmp_path, 0)
    [first] = json.loads(cluster.hardway("load", "--list", "--output=json"))
    assert run_pod(cluster, "first", f"{NAME}@{first['digest']}") == "0"
    one_version = disk_usage(cluster) - empty
    for version in range(1, LOADS):
        load(cluster, tmp_path, version)
    assert run_pod(cluster, "last", NAME) == str(LOADS - 1)
    listed = cluster.hardway("load", "--list", "--output=json")
    versions = {each["digest"] for each in json.loads(listed)}
    assert len(versions) == LOADS
    replaced = min(versions - {first["digest"], json.loads(listed)[0]["digest"]})
    assert 0 < int(run_pod(cluster, "replaced", f"{NAME}@{replaced}")) < LOADS - 1
    delete_pod(cluster, "replaced")
    [row] = json.loads(cluster.hardway("status", "--output=json"))["unusedImages"]
    assert (row["count"], row["freedBy"]) == (LOADS - 2, "hardway load --prune")
    assert replaced in cluster.hardway("load", "--prune", code=1), "it lists the images, and needs --yes"
    assert cluster.hardway("load", "--list", "--output=json") == listed
    cluster.hardway("load", "--prune", "--yes")
    eventually("two versions are left", lambda: disk_usage(cluster) - empty <= 2 * one_version, 120, pause=2)

    assert run_pod(cluster, "again", f"{NAME}@{first['digest']}") == "0", "a pod still needed this version"
    for name in ("first", "again", "last"):
        delete_pod(cluster, name)
    cluster.hardway("load", "--prune", "--all", "--yes")
    eventually("no version is left", lambda: not large_files(cluster), 120, pause=1)


def test_unused_images_are_collected_unless_they_cannot_be_pulled_again(
    cluster: Cluster, tmp_path: Path
) -> None:
    registry = load_topology(cluster.topology).local_registry_name

    async def push(archive: Path) -> None:
        async with httpx.AsyncClient(trust_env=False, timeout=120, verify=False) as client:
            await pushing.push(client, f"http://{registry}/v2/pushed", archive, "dev")

    for text in (b"old", b"new"):
        asyncio.run(push(archives.oci(tmp_path / "pushed.tar", text=text)))
    blobs = storage(State("cycle", cluster.state))
    (site := tmp_path / "site").mkdir()
    load(cluster, site, 1)
    cluster.on_host(WORKER, "crictl", "pull", pulled := f"{registry}/pushed:dev")
    eventually("the pulled image is collected", lambda: pulled not in image_names(cluster), 120, pause=3)
    cluster.on_host(WORKER, "crictl", "rmi", "--prune")
    assert run_pod(cluster, "kept", NAME) == "1"
    delete_pod(cluster, "kept")
    cluster.hardway("load", "--remove", NAME)
    assert len(list(blobs.rglob("data"))) == 6
    cluster.hardway("load", "--prune", "--yes")
    assert len(list(blobs.rglob("data"))) == 3
    cluster.on_host(WORKER, "crictl", "pull", pulled)
