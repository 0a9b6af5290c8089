"""On both runtimes, pods do not notice a backup, and run their former images after a restore."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator, Sequence
from pathlib import Path

import httpx
import pytest
import yaml

from deploy.bringup.registries import CERTS_D
from deploy.gateway.plan import REGISTRY_PORT
from deploy.images import stored
from deploy.plan.state import State
from deploy.topology import load as load_topology
from tests.e2e.cluster import RUNTIMES, Cluster, eventually, small_topology
from tests.support import pushing
from tests.support.ports import free_port
from tests.support.seeds import sample
from tests.support.sockets import short_folder

pytestmark = pytest.mark.minutes(2)
OUTSIDE = (
    "registry.example"  # a second name for the local registry, which the worker forgets before the backup
)


@pytest.fixture(scope="module", params=sample(RUNTIMES, 1))
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with short_folder() as folder:
        topology = small_topology(folder, "images")
        document = yaml.safe_load(topology.read_text())
        document["hosts"] = [host for host in document["hosts"] if host["name"] != "worker-1"]
        topology.write_text(
            yaml.safe_dump({**document, "runtime": request.param, "localRegistry": free_port()})
        )
        started = Cluster(topology, folder / "state")
        try:
            started.hardway("up")
            yield started
        finally:
            started.hardway("clean")


def start_with_volume(cluster: Cluster, name: str, script: str, grace: int) -> None:
    container = {"name": "main", "image": "hardway.internal/toolbox", "imagePullPolicy": "IfNotPresent"}
    container |= {"command": ["bash", "-c", script], "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    volumes = [{"name": "data", "hostPath": {"path": f"/mnt/{name}", "type": "DirectoryOrCreate"}}]
    spec = {"containers": [container], "volumes": volumes, "terminationGracePeriodSeconds": grace}
    cluster.kubectl("run", name, "--image=none", f"--overrides={json.dumps({'spec': spec})}")
    cluster.kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=110s")


def test_a_shell_sees_no_signal_and_a_terminating_pod_keeps_its_time(
    cluster: Cluster, tmp_path: Path
) -> None:
    file = str(tmp_path / "lab.tar")
    start_with_volume(cluster, "jobs", "set -m; (trap 'exit 1' CONT; while sleep 0.1; do :; done) & fg %1", 1)
    start_with_volume(
        cluster, "slow", "trap 'sleep 15; echo clean > /data/end; exit' TERM; sleep 9999 & wait", 60
    )
    cluster.kubectl("delete", "pod", "slow", "--wait=false")
    said = cluster.hardway("backup", file)
    assert said.index("waiting for default/slow to terminate") < said.index("were paused for")
    assert cluster.on_host("worker-0", "cat", "/mnt/slow/end") == "clean\n"
    for _ in range(3):
        assert "were paused for" in cluster.hardway("backup", file)
    (status,) = cluster.get("pod", "jobs")["status"]["containerStatuses"]
    assert (status["restartCount"], list(status["state"])) == (0, ["running"])
    cluster.kubectl("delete", "pod", "jobs", "slow", "--ignore-not-found")


def load(cluster: Cluster, folder: Path, name: str, version: str) -> stored.Stored:
    (folder / "app").mkdir(exist_ok=True)
    (folder / "app/version").write_text(version)
    (folder / "app/version").chmod(0o644)
    cluster.hardway("load", str(folder / "app"), f"--as={name}", "--base=busybox:1.35", "--to=/app")
    return stored.current(State("images", cluster.state).images)[-1]


def push(cluster: Cluster, folder: Path, repository: str, version: str) -> None:
    async def send(archive: Path) -> None:
        async with httpx.AsyncClient(trust_env=False, timeout=60) as client:
            port = load_topology(cluster.topology).local_registry_name.partition(":")[2]
            await pushing.push(client, f"http://127.0.0.1:{port}/v2/{repository}", archive, "1")

    asyncio.run(send(load(cluster, folder, "built:1", version).path))
    cluster.hardway("load", "--remove", "built:1")


def start(cluster: Cluster, name: str, image: str, policy: str, secrets: Sequence[str] = ()) -> None:
    overrides = {"spec": {"imagePullSecrets": [{"name": each} for each in secrets]}}
    options = (f"--image={image}", f"--image-pull-policy={policy}", f"--overrides={json.dumps(overrides)}")
    cluster.kubectl("run", name, *options, "--", "sh", "-c", "trap exit TERM; sleep 9999 & wait")


def check_that_it_needs_its_secret(cluster: Cluster, pod: str) -> None:
    image = cluster.get("pod", pod)["spec"]["containers"][0]["image"]
    start(cluster, "with-secret", image, "Never", secrets=[pod])
    cluster.kubectl("wait", "pod/with-secret", "--for=condition=Ready", "--timeout=60s")
    for policy in ("Never", "IfNotPresent"):
        start(cluster, policy.lower(), image, policy)
    path = "{.status.containerStatuses[0].state.waiting.reason}"
    for name, reason in (("never", "ErrImageNeverPull"), ("ifnotpresent", "ImagePullBackOff")):
        cluster.kubectl("wait", f"pod/{name}", f"--for=jsonpath={path}={reason}", "--timeout=60s")


def test_restored_pods_run_the_same_images(cluster: Cluster, tmp_path: Path) -> None:
    topology = load_topology(cluster.topology)
    mirror, server = f"{CERTS_D}/{OUTSIDE}", f"http://{topology.network.router.ip}:{REGISTRY_PORT}"
    cluster.on_host(
        "worker-0",
        "sh",
        "-c",
        f"mkdir -p {mirror}; printf 'server = \"{server}\"\\n[host]\\n' > {mirror}/hosts.toml",
    )
    for repository in ("pushed", "pulled", "private"):
        push(cluster, tmp_path, repository, repository)
    load(cluster, tmp_path, "loaded:1", "loaded")
    pods = {
        "loaded": ("loaded:1", "Never"),
        "pushed": (f"{topology.local_registry_name}/pushed:1", "Always"),
        "pulled": (f"{OUTSIDE}/pulled:1", "Always"),
        "private": (f"{OUTSIDE}/private:1", "Always"),
        "substitute": ("busybox:1.35", "IfNotPresent"),
    }
    login = (f"--docker-server={OUTSIDE}", "--docker-username=ann", "--docker-password=sesame")
    cluster.kubectl("create", "secret", "docker-registry", "private", *login)
    for name, (image, policy) in pods.items():
        start(cluster, name, image, policy, secrets=["private"] if name == "private" else [])
    cluster.kubectl("wait", "pod", "--all", "--for=condition=Ready", "--timeout=110s")

    def running() -> dict[str, str]:
        for name in pods.keys() - {"substitute"}:
            assert cluster.kubectl("exec", name, "--", "cat", "/app/version") == name
        found = cluster.get("pods")["items"]
        return {pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["imageID"] for pod in found}

    before = running()
    push(cluster, tmp_path, "pushed", "newer")
    load(cluster, tmp_path, "loaded:1", "newer")
    cluster.on_host("worker-0", "rm", "-r", mirror)
    print(cluster.hardway("backup", str(tmp_path / "lab.tar")))
    cluster.hardway("clean")
    assert "not be restored" not in cluster.hardway("restore", str(tmp_path / "lab.tar"))
    print(cluster.hardway("up"))
    for name in pods:
        eventually(
            f"{name} runs again", lambda name=name: cluster.kubectl("exec", name, "--", "echo", "yes"), 120
        )
    assert running() == before
    assert cluster.get("pod", "substitute")["spec"]["containers"][0]["image"] == "busybox:1.35"
    check_that_it_needs_its_secret(cluster, "private")
