"""Checks that a cluster keeps Hardway's own images, and never requests them from Docker Hub."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

from componentbase import linux
from deploy.access.control import Control
from deploy.plan.state import State
from tests.e2e.cluster import Cluster, eventually
from tests.kubelet import registry

WORKER = "worker-0"


def dns_image(cluster: Cluster) -> str:
    (container,) = cluster.get("deployment/clusterdns", "-n", "kube-system")["spec"]["template"]["spec"][
        "containers"
    ]
    return container["image"]


def image_names(cluster: Cluster) -> set[str]:
    images = json.loads(cluster.on_host(WORKER, "crictl", "images", "-o", "json"))["images"]
    return {name for image in images for name in image.get("repoTags", ())}


@contextlib.contextmanager
def mock_docker_hub(cluster: Cluster) -> Iterator[registry.Content]:
    """Serve an empty registry on the worker's loopback, as the first place for images of docker.io."""
    pid = Control(WORKER, State("e2e", cluster.state).socket(WORKER)).pid()

    def start_in_worker_network() -> registry.Content:
        with Path(f"/proc/{pid}/ns/net").open() as namespace:
            linux.setns(namespace.fileno(), linux.CLONE_NEWNET)
        return stack.enter_context(registry.serving())

    original = cluster.topology.read_text()
    with contextlib.ExitStack() as stack:
        with ThreadPoolExecutor(1) as thread:
            hub = thread.submit(start_in_worker_network).result()
        mirrors = {"docker.io": {"mirrors": [f"http://{hub.address}"]}}
        cluster.topology.write_text(yaml.safe_dump({**yaml.safe_load(original), "registries": mirrors}))
        stack.callback(cluster.topology.write_text, original)
        cluster.hardway("up")
        yield hub


def _start_pod(cluster: Cluster, name: str, image: str, *command: str, policy: str = "IfNotPresent") -> None:
    placement = json.dumps({"spec": {"nodeName": WORKER}})
    options = [f"--image={image}", f"--image-pull-policy={policy}", f"--overrides={placement}"]
    cluster.kubectl("run", name, *options, "--restart=Never", "--labels=own=image", "--", *command)


def _remove_own_images(cluster: Cluster) -> None:
    while own := [
        name for name in image_names(cluster) if name.startswith(("hardway.", "docker.io/hardway/"))
    ]:
        cluster.on_host(WORKER, "crictl", "rmi", own[0])


def check_pruning_keeps_the_dns_image(cluster: Cluster) -> None:
    cluster.kubectl("drain", WORKER, "--ignore-daemonsets", "--delete-emptydir-data", "--grace-period=1")
    eventually("the worker is empty", lambda: not cluster.on_host(WORKER, "crictl", "ps", "-aq").strip(), 120)
    cluster.on_host(WORKER, "crictl", "rmi", "--prune")
    kept = image_names(cluster)
    assert dns_image(cluster) in kept
    assert "docker.io/library/busybox:1.35" not in kept, "images that are not pinned are pruned"


def check_lost_images_are_resolved_locally(cluster: Cluster, legacy_dns_image: str) -> None:
    """Remove our images from the drained worker before each pod, which must then run without Docker Hub."""
    pods = {
        "current": (dns_image(cluster), "--help", "IfNotPresent"),
        "legacy": (legacy_dns_image, "--help", "IfNotPresent"),
        "legacy-always": (legacy_dns_image.removeprefix("docker.io/"), "--help", "Always"),
        "legacy-proxy": ("hardway/haproxy:1", "true", "Always"),
    }
    with mock_docker_hub(cluster) as hub:
        for name, (image, argument, policy) in pods.items():
            _remove_own_images(cluster)
            _start_pod(cluster, name, image, argument, policy=policy)
            cluster.kubectl(
                "wait", f"pod/{name}", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=110s"
            )
        _remove_own_images(cluster)
        cluster.on_host(WORKER, "crictl", "pull", legacy_dns_image)
        cluster.on_host(WORKER, "crictl", "pull", "hardway/toolbox:no-such-tag", code=1)
        assert hub.asked == []

        _start_pod(cluster, "foreign", "someone/else:1", "true")
        eventually("the mock gets requests for other images", lambda: hub.asked)
    cluster.kubectl("delete", "pods", "--selector=own=image", "--now")
    cluster.kubectl("uncordon", WORKER)
