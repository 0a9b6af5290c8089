"""A cluster with invalid objects that a release has stored goes on, and its user can get rid of them."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
import yaml

from apimachinery.objects import Object
from deploy.access.api import MERGE, Api
from tests.e2e.cluster import Cluster, eventually, run, small_topology
from tests.released.version import Version

pytestmark = [pytest.mark.needs("root", "busybox", "containerd", "kubectl"), pytest.mark.minutes(2)]

INVALID: dict[str, Object] = yaml.safe_load(Path(__file__).with_name("invalid.yaml").read_text())


@pytest.fixture
def cluster(release: Version) -> Iterator[Cluster]:
    its_topology = release.tree / "deploy/topologies/lab.yaml"  # today's has fields that it does not know
    with tempfile.TemporaryDirectory(prefix="hardway-released-") as name:
        made = Cluster(small_topology(Path(name), "invalid", its_topology), Path(name) / "state")
        yield made
        made.hardway("clean")


def store(api: Api, path: str, steps: Object) -> None:
    collection, _, name = path.rpartition("/")
    body = steps.get("create", {})
    metadata = {**body.get("metadata", {}), "name": name, "finalizers": ["example.com/keep"]}
    api.request("POST", collection, {**body, "metadata": metadata})
    for subresource, patch in steps.get("patch", {}).items():
        api.request("PATCH", path + subresource, patch, MERGE)
    if "finalize" in steps:
        finalize(api, path, steps["finalize"])


def finalize(api: Api, path: str, finalizers: list[str]) -> None:
    metadata = api.get(path)["metadata"]
    del metadata["resourceVersion"]  # the namespace's controller writes too
    api.request("PUT", f"{path}/finalize", {"metadata": metadata, "spec": {"finalizers": finalizers}})


def is_gone(api: Api, path: str) -> bool:
    collection, _, name = path.rpartition("/")
    return all(each["metadata"]["name"] != name for each in api.get(collection)["items"])


def tracebacks(cluster: Cluster) -> dict[Path, list[str]]:
    """Each traceback in the logs of the daemons, with what follows it."""
    logs = cluster.state.glob("hosts/*/var-log/*.log")
    return {log: log.read_text(errors="replace").split("Traceback (most recent")[1:] for log in logs}


@pytest.mark.parametrize("release", ["e8a527a5"], indirect=True)
def test_all_daemons_run_and_each_object_can_be_deleted(release: Version, cluster: Cluster) -> None:
    then = release.python("-m", "hardway", "--topology", str(cluster.topology), "--state", str(cluster.state))
    run([*then, "up"], timeout=400)
    run([*then, "stop", "controller-0", "controllers"])  # it would give the Node a valid range first
    with closing(Api.from_kubeconfig(cluster.kubeconfig)) as api:
        for path, steps in INVALID.items():
            store(api, steps.get("via", path), steps)
    cluster.hardway("down")
    of_the_release = tracebacks(cluster)

    cluster.hardway("up")
    cluster.kubectl("create", "deployment", "works", "--image=busybox:1.35", "--", "sleep", "3600")
    cluster.kubectl("rollout", "status", "deployment/works", "--timeout=120s", timeout=150)
    assert "five" in cluster.kubectl("describe", "hpa,deployments")  # it reads protobuf
    with closing(Api.from_kubeconfig(cluster.kubeconfig)) as api:
        for path, steps in INVALID.items():
            resource, name = path.split("/")[-2:]
            assert name in cluster.kubectl("get", resource)
            api.request("DELETE", path)
            assert not is_gone(api, path)
            api.request("PATCH", path, {"metadata": {"finalizers": None}}, MERGE)
            if "finalize" in steps:
                finalize(api, path, [])
            eventually(f"{path} is gone", partial(is_gone, api, path))
    cluster.hardway("status")
    new = {log: found[len(of_the_release.get(log, ())) :] for log, found in tracebacks(cluster).items()}
    assert not any(new.values()), "\n".join(
        f"{log}: {found[0][:3000]}" for log, found in new.items() if found
    )
