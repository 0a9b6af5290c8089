"""A cluster without containerd, and one without root.

Each test runs on both. When a cluster is down at the end, it must have left nothing on the machine.
"""

from __future__ import annotations

import json
import secrets
import urllib.request
from collections.abc import Iterator

import pytest

from tests.e2e import applications
from tests.e2e.cluster import Cluster, eventually, run
from tests.e2e.smallcluster import small_cluster
from tests.e2e.space import space
from tests.e2e.stopping import stopped_gracefully

pytestmark = pytest.mark.minutes(5)

CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
WRITER = """
apiVersion: v1
kind: Pod
metadata: {name: p}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000, fsGroup: 2000}
  containers:
  - name: c
    image: busybox:1.35
    command: [sh, -c, "(echo written >> /data/file) 2>/dev/null; cat /data/file"]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
WITH_SECRET = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "p"},
    "spec": {
        "securityContext": {"runAsUser": 1000, "fsGroup": 2000},
        "containers": [
            {
                "name": "c",
                "image": "busybox:1.35",
                "command": ["sleep", "3600"],
                "volumeMounts": [{"name": "s", "mountPath": "/s"}],
            }
        ],
        "volumes": [{"name": "s", "secret": {"secretName": "s"}}],
    },
}


@pytest.fixture(scope="module", params=["containerd", "root"])
def missing(request: pytest.FixtureRequest) -> str:
    """What the machine lacks. The user without root has no name, no home and no ranges in /etc/subuid."""
    return request.param


@pytest.fixture(scope="module")
def started(missing: str) -> Iterator[tuple[Cluster, str]]:
    with small_cluster(f"no-{missing}", rootless=missing == "root") as cluster_and_output:
        yield cluster_and_output


@pytest.fixture
def cluster(started: tuple[Cluster, str]) -> Cluster:
    return started[0]


def test_up_says_what_is_not_isolated(started: tuple[Cluster, str], missing: str) -> None:
    cluster, said = started
    if missing == "containerd":
        assert "runtime: embedded, since" in said
        assert "AppArmor and SELinux profiles are not applied" in said
        assert "limits are not enforced" not in said
    else:
        assert "runtime: embedded, since the command is not running as root" in said
        assert "NOT ISOLATED on worker-0, worker-1: users are not told apart" in said
        assert "NOT ISOLATED on worker-0, worker-1: CPU, memory and process limits are not enforced" in said
        annotations = cluster.get("node", "worker-0")["metadata"]["annotations"]
        assert "users are not told apart" in annotations["hardway.dev/not-isolated"]
    assert "worker-1" in cluster.hardway("status")


def test_smoke(cluster: Cluster) -> None:
    assert ", 0 failed" in cluster.hardway("smoke", timeout=400)


def test_pods_stop_gracefully_and_their_secrets_never_reach_the_disk(cluster: Cluster) -> None:
    word = secrets.token_hex(12)

    def has_them() -> bool:
        script = f"stat -fc %T /s {ACCOUNT}; cat /s/word; test -s {ACCOUNT}/token"
        return here.kubectl("exec", "p", "--", "sh", "-c", script).split() == ["tmpfs", "tmpfs", word]

    with space(cluster, "stopping") as here:
        here.kubectl("create", "secret", "generic", "s", f"--from-literal=word={word}")
        here.apply(json.dumps(WITH_SECRET))
        eventually("the pod has them", has_them, 180)
        node = here.get("pod", "p")["spec"]["nodeName"]
        summary = json.loads(cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/stats/summary"))
        assert 0 < summary["node"]["memory"]["workingSetBytes"] < 1 << 30  # its own use, not the machine's
        with stopped_gracefully(here):
            places = [str(each) for each in cluster.state.glob("hosts/*/var-lib/kubelet")]
            assert places and run(["grep", "-rlF", word, *places], code=1) == ""
        eventually("the pod has them again", has_them, 180)
        here.kubectl("delete", "job,pod", "--all", "--now")


def test_the_files_of_a_local_volume_stay_and_its_mount_options_count(cluster: Cluster) -> None:
    def run_writer() -> list[str]:
        cluster.kubectl("apply", "-f", "-", stdin=WRITER)
        eventually("the pod ends", lambda: cluster.get("pod", "p")["status"]["phase"] == "Succeeded", 180)
        lines = cluster.kubectl("logs", "p").split()
        cluster.kubectl("delete", "pod", "p")
        return lines

    cluster.kubectl("apply", "-f", "-", stdin=CLAIM)
    assert run_writer() == ["written"]
    volume = cluster.get("pvc", "data")["spec"]["volumeName"]
    cluster.kubectl("patch", "pv", volume, "--patch", '{"spec": {"mountOptions": ["ro"]}}')
    assert run_writer() == ["written"]


def test_a_pod_outlives_its_kubelet(cluster: Cluster) -> None:
    """Test what the smoke test leaves out. Other tests cover terminals, copying files and port-forward."""
    cluster.kubectl("run", "web", "--image=busybox:1.35", "--restart=Never", "--", "sleep", "600")
    cluster.kubectl("wait", "pod/web", "--for=condition=Ready", "--timeout=60s")
    assert cluster.kubectl("exec", "-i", "web", "--", "wc", "-c", stdin="x" * 100_000).strip() == "100000"
    assert "exit code 7" in cluster.kubectl("exec", "web", "--", "sh", "-c", "exit 7", code=7)
    status = cluster.get("pod", "web")["status"]
    assert status["containerStatuses"][0]["containerID"].startswith("embedded://")
    worker = {"10.240.0.20": "worker-0", "10.240.0.21": "worker-1"}[status["hostIP"]]
    cluster.hardway("restart", worker, "kubelet")
    eventually(
        "the kubelet is back", lambda: cluster.kubectl("exec", "web", "--", "echo", "still") == "still\n"
    )
    assert cluster.get("pod", "web")["status"]["containerStatuses"][0]["restartCount"] == 0
    cluster.kubectl("delete", "pod", "web", "--now", "--timeout=60s")


def test_a_loaded_image_runs(cluster: Cluster) -> None:
    archive = applications.archive(cluster.topology.parent)
    assert "all workers have it" in cluster.hardway("load", str(archive), "--as", "mine:1")
    cluster.kubectl("run", "mine", "--image=mine:1")
    cluster.kubectl("wait", "pod/mine", "--for=condition=Ready", "--timeout=60s")


def test_nginx_serves(cluster: Cluster) -> None:
    """The first example of the README, in a pod that replaces the image's pages."""
    pages = "/usr/share/nginx/html"
    cluster.kubectl("run", "nginx", "--image=nginx")
    cluster.kubectl("wait", "pod/nginx", "--for=condition=Ready", "--timeout=120s")
    replace = f"rm -r {pages} && mkdir {pages} && echo mine > {pages}/index.html"
    fetch = "curl --silent --retry 5 --retry-connrefused http://127.0.0.1"
    assert cluster.kubectl("exec", "nginx", "--", "sh", "-c", f"{replace} && {fetch}") == "mine\n"


def test_an_ingress_serves(cluster: Cluster) -> None:
    """The machine and a pod reach it. Its backend comes first, since an address does not wait for one."""
    serving = "echo hello > /var/www/index.html; exec httpd -f -p 8080 -h /var/www"
    cluster.kubectl(
        "run", "site", "--image=busybox:1.35", "--port=8080", "--expose", "--", "sh", "-c", serving
    )
    slices = ("endpointslices", "-l", "kubernetes.io/service-name=site")
    eventually("a backend", lambda: '"ready": true' in cluster.kubectl("get", *slices, "-o", "json"))
    cluster.kubectl("create", "ingress", "site", "--rule=/*=site:8080")
    eventually("an address", lambda: cluster.get("ingress", "site")["status"]["loadBalancer"]["ingress"], 180)
    url = cluster.hardway("open", "ingress/site", "--url").strip()
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
        assert response.read() == b"hello\n"
    address = cluster.get("ingress", "site")["status"]["loadBalancer"]["ingress"][0]["ip"]
    fetch = ("wget", "-q", "-T", "5", "-O", "-", f"http://{address}/")
    eventually("a pod reaches it", lambda: cluster.kubectl("exec", "site", "--", *fetch) == "hello\n")


def test_only_root_has_a_second_user_in_a_container(cluster: Cluster, missing: str) -> None:
    cluster.kubectl("run", "db", "--image=busybox:1.35", "--restart=Never", "--", "chown", "999", "/tmp")
    phase = "Failed" if missing == "root" else "Succeeded"
    cluster.kubectl("wait", "pod/db", f"--for=jsonpath={{.status.phase}}={phase}", "--timeout=60s")
    assert ("uidmap" in cluster.hardway("why", "pod/db")) is (missing == "root")
